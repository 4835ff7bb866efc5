// A ledger: money moves between accounts. A call that throws changes nothing.

import { state } from "quorate/state";
import * as z from "zod";

/** What each new account has. */
const GIFT = 100;

const Order = z.object({ from: z.string(), to: z.string(), amount: z.int().positive() });

export function open(name: string) {
  if (!name) throw new Error("an account needs a name");
  if (state.get(key(name)) !== undefined) throw new Error(`${name} already has an account`);
  write(name, GIFT);
  return balance(name);
}

export function transfer(order: string) {
  const { from, to, amount } = parse(order);
  const left = read(from) - amount;
  if (left < 0) throw new Error(`${from} does not have enough money`);
  write(from, left);
  write(to, read(to) + amount);
  return balance(from);
}

export function balance(name: string) {
  return { balance: read(name) };
}

function parse(order: string) {
  try {
    return Order.parse(JSON.parse(order));
  } catch {
    throw new Error('expected an order such as {"from":"ada","to":"bob","amount":30}');
  }
}

const key = (name: string) => `balance/${name}`;

function read(name: string): number {
  const value = state.get(key(name));
  if (value === undefined) throw new Error(`${name} has no account`);
  return Number(value);
}

function write(name: string, balance: number) {
  state.set(key(name), String(balance));
}
