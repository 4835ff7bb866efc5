// The application that Quorate and workerd both serve.

import { Hono } from "hono";
import * as z from "zod";

const Order = z.object({ email: z.email(), pieces: z.int().positive() });

export default new Hono()
  .get("/hello/:name", (c) => c.text(`Hello, ${c.req.param("name")}!`))
  .post("/orders", async (c) => c.json({ cents: 2500 * Order.parse(await c.req.json()).pieces }));
