// Accepts the deliveries of a webhook that are signed with WEBHOOK_SECRET, as GitHub signs them.

import type { Program } from "quorate/call";
import { hmacSha256, timingSafeEqual } from "quorate/crypto";

export default {
  async fetch(request, { WEBHOOK_SECRET }) {
    if (!WEBHOOK_SECRET) throw new Error("the variable WEBHOOK_SECRET is not set");
    if (request.method !== "POST")
      return new Response("Only POST is allowed\n", { status: 405, headers: { Allow: "POST" } });
    const body = await request.bytes();
    const signature = request.headers.get("X-Hub-Signature-256") ?? "";
    if (!timingSafeEqual(signature, `sha256=${hmacSha256(WEBHOOK_SECRET, body)}`)) {
      return new Response("The signature is wrong or missing\n", { status: 401 });
    }
    // The delivery is authentic. Act on it here.
    console.log(`received ${body.length} bytes`);
    return new Response("Accepted\n");
  },
} satisfies Program;
