// A stand-in for the HTTP API of a payment provider, which only `quorate dev` deploys.
//
// It accepts the card `good` at once, accepts `slow-N` after N seconds, and declines all others. Like a real provider,
// the gateway in front of it repeats its first response to each request with the same `Idempotency-Key`.

import { type Context, Hono } from "hono";
import { variable } from "quorate/call";
import * as z from "zod";
import { load, parse, store } from "../../common/index.ts";

const Refund = z.object({ order: z.string().min(1).max(64) });
const Charge = Refund.extend({ card: z.string(), cents: z.uint32() });

/** The one payment of an order. */
type Payment =
  { status: "accepted"; cents: number; settlesMs: number } | { status: "declined" } | { status: "refunded" };

function decide(card: string, cents: number): Payment {
  const seconds = card === "good" ? "0" : /^slow-(\d{1,4})$/.exec(card)?.[1];
  return seconds
    ? { status: "accepted", cents, settlesMs: Date.now() + 1000 * Number(seconds) }
    : { status: "declined" };
}

function report(c: Context, order: string) {
  const payment = load<Payment>(order);
  if (!payment) return c.json({ error: "the order has no charge" }, 404);
  if (payment.status === "declined") return c.json({ error: "the card was declined" }, 402);
  if (payment.status === "refunded") return c.json({ error: "the order was refunded" }, 409);
  return Date.now() < payment.settlesMs ? c.json({ status: "pending" }, 202) : c.json({ status: "paid" });
}

const app = new Hono();

app.use(async (c, next) => {
  const key = variable("PAYMENT_KEY");
  return key && c.req.header("Api-Key") === key ? next() : c.json({ error: "the API key is wrong or missing" }, 401);
});

// This charges the card, unless the order has a payment already.
app.post("/charges", async (c) => {
  const { data, error } = parse(Charge, await c.req.text());
  if (error) return c.json({ error: z.prettifyError(error) }, 400);
  const payment = load<Payment>(data.order) ?? decide(data.card, data.cents);
  store(data.order, payment);
  return report(c, data.order);
});

app.get("/charges/:order", (c) => report(c, c.req.param("order")));

// This returns whatever was charged for an order, and refuses a charge that is still on its way.
app.post("/refunds", async (c) => {
  const { data, error } = parse(Refund, await c.req.text());
  if (error) return c.json({ error: z.prettifyError(error) }, 400);
  store<Payment>(data.order, { status: "refunded" });
  return c.json({ status: "refunded" });
});

app.notFound((c) => c.json({ error: "there is no such route" }, 404));

export default app;
