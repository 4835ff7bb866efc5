// What the functions of this project share: the messages between the shop and the stock, and JSON in the state.

import { state } from "quorate/state";
import * as z from "zod";

export const SHOP = "{{name}}";
export const STOCK = "{{name}}_stock";

/** The names of all seats, row by row. */
export const SEATS = [..."ABCD"].flatMap((row) => [..."12345678"].map((number) => row + number));
export const Seat = z.enum(SEATS, "there is no such seat");

/** What the shop sends to `hold`, `sell` and `release` of the stock. */
export const Claim = z.object({ seat: Seat, order: z.string() });
export type Claim = z.infer<typeof Claim>;

/** What the stock sends to the shop whenever a seat changes. */
export const Change = z.object({ seat: Seat, status: z.enum(["free", "held", "sold"]) });
export type Change = z.infer<typeof Change>;

/** Checks a text of JSON against a schema. */
export function parse<T>(schema: z.ZodType<T>, json: string) {
  try {
    return schema.safeParse(JSON.parse(json));
  } catch {
    return schema.safeParse(undefined);
  }
}

/** Reads an entry of the function's own state, which `store` has written. */
export function load<T>(key: string): T | undefined {
  const value = state.get(key);
  return value === undefined ? undefined : JSON.parse(value);
}

export function store<T>(key: string, value: T) {
  state.set(key, JSON.stringify(value));
}
