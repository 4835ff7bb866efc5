// An order holds a seat, charges the card, and then buys the seat. If a step goes wrong, it undoes the earlier ones.
//
// An open order waits for one reply, whose tag is the order's id. Its status says which reply that is.

import { variable } from "quorate/call";
import { emit } from "quorate/event";
import { type Options, type Reply, send } from "quorate/message";
import * as z from "zod";
import { type Claim, load, Seat, STOCK, store } from "../../common/index.ts";

export const PRICE_CENTS = 2500;
/** How long the shop waits before it asks again about a pending payment or refund. */
const PAUSE_MS = 2000;

const Short = z.string().max(100).regex(/\S/);
/** `card` is the provider's token for a card, and never its number. */
export const Purchase = z.object({ seat: Seat, name: Short, card: Short });
export type Purchase = z.infer<typeof Purchase>;

type Status =
  | "holding"
  | "charging"
  | "pending" // The provider has accepted the charge, but has not settled it.
  | "selling"
  | "refunding"
  | "confirmed" // The buyer has paid and owns the seat. This status and the following ones are final.
  | "failed" // Nothing was charged.
  | "refunded" // Whatever was charged has been returned.
  | "review"; // The refund has not worked, so a person has to settle the order with the provider.

interface Order {
  id: string;
  purchase: Purchase;
  status: Status;
  /** Why the buyer does not get the seat. */
  reason: string | null;
  heldUntilMs: number;
}

export const find = (id: string) => load<Order>(`order/${id}`);

/** What the buyer sees. */
export const view = ({ id, purchase: { seat, name }, status, reason }: Order) => ({ id, seat, name, status, reason });

export function place(id: string, purchase: Purchase): Order {
  const order: Order = { id, purchase, status: "holding", reason: null, heldUntilMs: 0 };
  toStock(order, "hold", id);
  save(order);
  return order;
}

/** Takes the next step. The new status, its event and the next message take effect together. */
export function advance(reply: Reply) {
  const order = find(reply.tag);
  if (!order) throw new Error("there is no such order");
  if (reply.outcome !== "ok") console.log(`${reply.target} for order ${order.id}: ${reply.text().trim()}`);
  order.status = next(order, reply);
  save(order);
}

function next(order: Order, { outcome, status, json }: Reply): Status {
  switch (order.status) {
    case "holding":
      if (outcome === "refused") return giveUp(order, "The seat is not available.");
      // A restored shop may have charged the card already.
      if (outcome === "unknown") return refund(order, "The seat could not be held.");
      order.heldUntilMs = Number(json());
      return charge(order);

    case "charging":
    case "pending":
      if (outcome === "ok" && status !== 202) return sell(order);
      if (outcome === "ok" && Date.now() < order.heldUntilMs) return askAboutCharge(order);
      if (outcome === "ok") return refund(order, "The hold expired during the payment.");
      if (outcome === "refused" && status === 402) return giveUp(order, "The card was declined.");
      if (outcome === "refused" && order.status === "charging" && status !== 409 && status !== 422) {
        return giveUp(order, "The payment could not be made.");
      }
      // The money may have moved, or may still move. With 409 and 422, the provider has seen the key before.
      return refund(order, "The payment could not be confirmed.");

    case "selling":
      if (outcome === "refused") return refund(order, "The hold expired during the payment.");
      if (outcome === "unknown") return refund(order, "The seat could not be confirmed.");
      return "confirmed";

    case "refunding":
      if (outcome === "ok") return status === 202 ? askForRefund(order, PAUSE_MS) : "refunded";
      emit("review", order.id);
      return "review";

    default:
      throw new Error("the order has ended");
  }
}

/** The order's id is the key, so the provider charges once even if a restored shop sends a new message. */
function charge(order: Order): Status {
  const body = { order: order.id, card: order.purchase.card, cents: PRICE_CENTS };
  toProvider(order, "charges", body, { headers: { "Idempotency-Key": order.id } });
  return "charging";
}

/** This request has a key of its own. For the key of the charge, the provider would repeat its first response. */
function askAboutCharge(order: Order): Status {
  toProvider(order, `charges/${order.id}`, "", { method: "GET", at: Date.now() + PAUSE_MS });
  return "pending";
}

function sell(order: Order): Status {
  toStock(order, "sell", order.id);
  return "selling";
}

function giveUp(order: Order, reason: string): Status {
  release(order, reason);
  return "failed";
}

function refund(order: Order, reason: string): Status {
  release(order, reason);
  return askForRefund(order, 0);
}

/** The provider returns only what it still has, so the same request also asks about a pending refund. */
function askForRefund(order: Order, delayMs: number): Status {
  toProvider(order, "refunds", { order: order.id }, { at: Date.now() + delayMs });
  return "refunding";
}

/** The order does not wait for this message, so it has no tag. */
function release(order: Order, reason: string) {
  order.reason = reason;
  toStock(order, "release");
}

function toStock(order: Order, exported: string, tag?: string) {
  send(`${STOCK}.${exported}`, { seat: order.purchase.seat, order: order.id } satisfies Claim, { tag });
}

function toProvider(order: Order, path: string, body: unknown, options: Options) {
  const url = variable("PAYMENT_URL");
  if (!url) throw new Error("the variable PAYMENT_URL is not set");
  send(`${url.replace(/\/+$/, "")}/${path}`, body, {
    ...options,
    headers: { "Content-Type": "application/json", ...options.headers },
    secretHeaders: { "Api-Key": "{PAYMENT_KEY}" },
    tag: order.id,
  });
}

function save(order: Order) {
  store(`order/${order.id}`, order);
  emit(`order/${order.id}`, view(order));
}
