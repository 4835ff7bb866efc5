// The stock decides who gets a seat. An order holds the seat for HOLD_SECONDS, and can buy it during that time.

import { alarm } from "quorate/alarm";
import { variable } from "quorate/call";
import { send } from "quorate/message";
import { state } from "quorate/state";
import { type Change, Claim, load, parse, SHOP, store } from "../../common/index.ts";

/** Returns the milliseconds since 1970 at which the hold expires. */
export function hold(claim: string): number {
  const { seat, order } = read(claim);
  const owner = load(seat);
  if (owner !== undefined && owner !== order) throw new Error(`${seat} is taken`);
  const seconds = variable("HOLD_SECONDS") ?? "";
  if (!/^\d+$/.test(seconds)) throw new Error("HOLD_SECONDS is not a number");
  const until = Date.now() + 1000 * Number(seconds);
  // A restored shop may ask again for an order that it has forgotten. That order keeps what it has.
  if (owner !== undefined) return alarm.get(seat) ?? until;
  store(seat, order);
  alarm.set(seat, until);
  announce({ seat, status: "held" });
  return until;
}

/** A sold seat is one that belongs to an order and has no alarm. */
export function sell(claim: string) {
  const { seat, order } = read(claim);
  // An alarm can ring late, so the time decides.
  const hasExpired = (alarm.get(seat) ?? Infinity) <= Date.now();
  if (load(seat) !== order || hasExpired) throw new Error(`the hold on ${seat} has expired`);
  alarm.delete(seat);
  announce({ seat, status: "sold" });
}

/** Frees the seat if this order holds or owns it, so it is safe to ask in case of doubt. */
export function release(claim: string) {
  const { seat, order } = read(claim);
  if (load(seat) === order) free(seat);
}

function free(seat: string) {
  state.delete(seat);
  alarm.delete(seat);
  announce({ seat, status: "free" });
}

export { free as _alarm };

/** The shop gets these messages exactly once and in order, so its copy of the seats stays right. */
function announce(change: Change) {
  send(SHOP, change);
}

function read(claim: string): Claim {
  const { data, error } = parse(Claim, claim);
  if (error) throw new Error(`expected a claim: ${error.issues[0].message}`);
  return data;
}
