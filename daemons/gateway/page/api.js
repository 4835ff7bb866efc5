// Requests to the gateway that served this page, with the visitor's token if it asks for one.

import { byId, setText } from "./dom.js";

const TOKEN = "quorate-token";

/** How long a request may take beyond the time for which it waits. */
const PATIENCE_MS = 10_000;

/** The pause before a request is repeated while the control plane restarts. */
const RETRY_MS = 300;

const SILENT = "the platform does not answer";

/** An answer that says what is wrong (RFC 9457). */
export class Problem extends Error {
  constructor(problem) {
    super(problem.detail);
    Object.assign(this, problem);
  }
}

/** The gateway does not answer, or its proxy says so. */
export class Away extends Error {}

/** The visitor's token; `null` without one. */
export const token = () => sessionStorage.getItem(TOKEN);

const pause = (ms) => new Promise((done) => setTimeout(done, ms));

/** Sends one request, and returns its response. Asks for a token if one is missing. */
async function exchange(path, { method = "GET", body, headers = {}, wait = 0 } = {}) {
  for (;;) {
    const sent = token();
    let response;
    try {
      response = await fetch(path, {
        method,
        body,
        headers: { accept: "application/json, */*;q=0.5", ...headers, ...(sent && { authorization: `Bearer ${sent}` }) },
        signal: AbortSignal.timeout(PATIENCE_MS + wait * 1000),
      });
    } catch {
      throw new Away(SILENT);
    }
    if (response.ok) return response;
    const text = await response.text().catch(() => "");
    let problem;
    try {
      problem = JSON.parse(text);
    } catch {
      throw new Away(`status ${response.status}`);
    }
    if (response.status === 401) await ask(sent);
    else throw new Problem(problem);
  }
}

/** Sends a request and returns the response's body: parsed JSON, or a text as it is if the caller wants it `raw`. */
export async function call(path, options) {
  const response = await exchange(path, options);
  const text = await response.text().catch(() => {
    throw new Away(SILENT);
  });
  return options?.raw ? text : JSON.parse(text);
}

/**
 * The same, but waits for the gateway as long as it is away. The platform accepts a request only once, because all
 * attempts have the same key.
 */
export async function persist(path, options = {}) {
  const headers = { ...options.headers };
  if (options.method === "POST") {
    const key = crypto.getRandomValues(new Uint8Array(16));
    headers["idempotency-key"] = Array.from(key, (byte) => byte.toString(16).padStart(2, "0")).join("");
  }
  for (;;) {
    try {
      return await call(path, { ...options, headers });
    } catch (error) {
      if (!(error instanceof Away) && error.status !== 503) throw error;
      await pause(RETRY_MS);
    }
  }
}

let asking = null;

/** Asks for a token. `refused` is the one that was just sent; another request may have replaced it meanwhile. */
function ask(refused) {
  if (token() !== refused) return Promise.resolve();
  if (asking) return asking;
  const [dialog, form, field, why] = ["token-dialog", "token-form", "token", "token-refused"].map(byId);
  why.hidden = !refused;
  setText(why, refused ? "The platform does not know this token. It may have been revoked." : "");
  field.value = "";
  asking = new Promise((done) => {
    form.onsubmit = (event) => {
      event.preventDefault();
      sessionStorage.setItem(TOKEN, field.value.trim());
      dialog.close();
      asking = null;
      done();
    };
  });
  // There is nothing to see without a token.
  dialog.oncancel = (event) => event.preventDefault();
  dialog.showModal();
  return asking;
}

/** Forgets the token. */
export function signOut() {
  sessionStorage.removeItem(TOKEN);
  location.reload();
}

/** Submits an expression. Asks for a receipt, and does without one if a function has no replicas that could sign it. */
export async function submit(submission, receipt = true) {
  try {
    return await persist("v1/expressions?wait=0.4&timeline=true", { method: "POST", body: JSON.stringify({ ...submission, receipt }) });
  } catch (error) {
    if (error.kind !== "receipt-unavailable" || !receipt) throw error;
    return submit(submission, false);
  }
}

/**
 * Waits for the end of a request that was accepted, and returns its answer. Meanwhile, `show` is called each second with
 * the operations that have finished, and may end the waiting by returning false.
 */
export async function finish(answer, show = () => true) {
  while (answer.status === "accepted" && show(answer.timeline ?? [])) {
    answer = await persist(`v1/expressions/${answer.id}?wait=1&timeline=true`, { wait: 1 });
  }
  if (answer.error) throw new Problem({ ...answer.error, id: answer.id });
  return answer;
}
