// The receipt of a request: who signed it, and the file.

import { call, persist } from "./api.js";
import { el, saveButton } from "./dom.js";

/** What a request's receipt proves, as the gateway has verified it; `null` if it has none. */
export const verified = (id) => persist(`v1/receipts/${id}/signatures`).catch(() => null);

export const receiptButton = (id, label = "Save the receipt") =>
  saveButton(label, `receipt-${id}.json`, () => call(`v1/receipts/${id}`, { raw: true }));

/** The receipt of one call, in a line. */
export function shortReceipt(id, { signatures: [{ replicas, of }], refusal }) {
  return el(
    "p",
    { class: "row signed-by" },
    el("span", {}, `${refusal ? "Refusal signed" : "Signed"} by ${replicas.length} of ${of} replicas: ${replicas.join(", ")}`),
    receiptButton(id),
    refusal && el("small", {}, el("code", {}, "quorate verify --refusal"), " checks it."),
  );
}

/** What the receipt of an expression proves, in words. */
export function fullReceipt(id, { signatures, sets, expression, result }) {
  const least = Math.min(...signatures.map((signed) => signed.replicas.length));
  return el(
    "details",
    { class: "receipt" },
    el("summary", {}, `Signed by at least ${least} of ${signatures[0].of} replicas for every operation`),
    el(
      "p",
      {},
      `The receipt of this answer is valid. It proves that ${expression} is ${result}: the operations follow from the expression, and `,
      `the replicas of ${sets.join(", ")} signed each of them with its result. Any change would make it invalid.`,
    ),
    el("p", {}, "You need not believe this page. Save the receipt, and check it without the platform:"),
    el("p", {}, el("code", {}, `quorate verify receipt-${id}.json --keys keys.json`)),
    receiptButton(id),
  );
}
