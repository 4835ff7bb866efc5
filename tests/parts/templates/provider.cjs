// A payment provider for checkout.cjs, which keeps its own ledger and fails at random.
//
// Like a real one, it recognises a repeated request only by its Idempotency-Key. A charge with a new key is a new charge.
// It accepts the card `good`, accepts `slow-N` and declines `declined-N` after N seconds, and declines all others at once.
const { createHash } = require("node:crypto");
const { EventEmitter, once } = require("node:events");
const { createServer } = require("node:http");
const { text } = require("node:stream/consumers");
const { setTimeout: pause } = require("node:timers/promises");

/** @typedef {"none" | "slow" | "lost" | "504 after" | "504 before" | "401" | "404" | "429"} Fault */
/** @typedef {{ order: string, isAccepted: boolean, settlesMs: number }} Charge */

/** @type {Fault[]} Each request draws one of these. */
const FAULTS = [...Array(8).fill("none"), "slow", "slow", "lost", "lost", "504 after", "504 before", "401", "404", "429"];
/** @type {Fault[]} A repeated charge draws one of these, because a refusal then hides that the money has moved. */
const FAULTS_OF_REPEATS = ["none", "none", "lost", "401", "404"];
const SLOWNESS_MS = 4000;
const REFUND_MS = 1000;

/** It emits `request` when one has arrived, and before it acts on that. */
class Provider extends EventEmitter {
  /** @type {Charge[]} */
  charges = [];
  /** @type {Map<string, number>} When the refund of each order settles. */
  refunds = new Map();
  /** @type {Set<Fault>} The faults that have happened. */
  faults = new Set();
  /** @type {Set<string>} The orders whose charge it has accepted, and then turned down when it came again. */
  denied = new Set();
  /** @type {Map<string, number>} The first status for each key. */
  #statuses = new Map();
  /** @type {Map<string, number>} How many requests each route has had for each order. */
  #counts = new Map();
  #server = createServer((request, response) => this.#serve(request, response).catch(() => response.destroy()));
  #apiKey;
  #seed;

  /**
   * @param {string} apiKey
   * @param {string} [seed] It decides the fault of the nth request of each route and order. Without it, there are none.
   */
  constructor(apiKey, seed) {
    super();
    this.#apiKey = apiKey;
    this.#seed = seed;
  }

  /** Returns its URL. */
  async listen() {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (this.#server.address()).port}`;
  }

  close() {
    this.#server.close().closeAllConnections();
  }

  /** Says where the money of an order is. */
  money(/** @type {string} */ order) {
    const accepted = this.charges.filter((charge) => charge.order === order && charge.isAccepted);
    if (accepted.length === 0) return "never charged";
    if (accepted.length > 1) return `charged ${accepted.length} times`;
    const refundedMs = this.refunds.get(order);
    if (refundedMs !== undefined) return refundedMs <= Date.now() ? "returned" : "being returned";
    return accepted[0].settlesMs <= Date.now() ? "paid" : "pending";
  }

  /**
   * Returns the same one of some choices for the same seed and occasion.
   * @template T
   * @param {string} occasion
   * @param {T[]} choices
   */
  draw(occasion, choices) {
    return choices[createHash("sha256").update(`${this.#seed} ${occasion}`).digest().readUInt32LE() % choices.length];
  }

  /**
   * @param {import("node:http").IncomingMessage} request
   * @param {import("node:http").ServerResponse} response
   */
  async #serve(request, response) {
    const respond = (/** @type {number} */ status) => response.writeHead(status, status === 429 ? { "Retry-After": 1 } : {}).end("{}");
    const [, path, named] = String(request.url).split("/");
    const { order = named, card } = JSON.parse((await text(request)) || "{}");
    if (request.headers["api-key"] !== this.#apiKey) return respond(401);
    const route = `${request.method} /${path}`;
    const key = String(request.headers["idempotency-key"]);
    const count = this.#counts.get(`${route} ${order}`) ?? 0;
    this.#counts.set(`${route} ${order}`, count + 1);
    const isRepeat = route === "POST /charges" && this.#statuses.has(key);
    const fault = this.#seed === undefined ? "none" : this.draw(`${route} ${order} ${count}`, isRepeat ? FAULTS_OF_REPEATS : FAULTS);
    this.faults.add(fault);
    this.emit("request");

    if (isRepeat && ["401", "404"].includes(fault) && this.money(order) !== "never charged") this.denied.add(order);
    if (["401", "404", "429", "504 before"].includes(fault)) return respond(Number.parseInt(fault, 10));
    if (fault === "slow") await pause(SLOWNESS_MS);
    const status = this.#statuses.get(key) ?? this.#act(route, order, card);
    this.#statuses.set(key, status);
    return fault === "lost" ? response.destroy() : respond(fault === "504 after" ? 504 : status);
  }

  /**
   * Returns the status of the response.
   * @param {string} route
   * @param {string} order
   * @param {string} card
   */
  #act(route, order, card) {
    if (route === "POST /refunds") {
      const settlesMs = this.refunds.get(order) ?? Date.now() + this.draw(`refund ${order}`, [0, REFUND_MS]);
      this.refunds.set(order, settlesMs);
      return Date.now() < settlesMs ? 202 : 200;
    }
    if (this.refunds.has(order)) return 409;
    if (route === "POST /charges") {
      const [kind, seconds = 0] = card.split("-");
      this.charges.push({ order, isAccepted: ["good", "slow"].includes(kind), settlesMs: Date.now() + 1000 * Number(seconds) });
    } else if (route !== "GET /charges") return 404;
    const charge = this.charges.findLast((charge) => charge.order === order);
    if (!charge) return 404;
    if (Date.now() < charge.settlesMs) return 202;
    return charge.isAccepted ? 200 : 402;
  }
}

module.exports = { FAULTS, Provider };
