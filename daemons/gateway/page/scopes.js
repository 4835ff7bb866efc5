// What the visitor's token allows. The style sheet hides each element whose `data-needs` it does not, and each whose
// `data-lacks` it does.

import { call, token } from "./api.js";
import { byId, setText } from "./dom.js";

let asked;

/**
 * Whether the visitor may `call` functions, `list` them, `change` their outboxes, `read` their processes and requests, `oversee`
 * the whole platform, or `play` with its pods.
 */
export const may = (what) => document.body.dataset.may?.split(" ").includes(what) ?? false;

/** Asks the gateway, if the token is another one or the answer is `old`. */
export async function learnScopes(isOld) {
  if (!isOld && asked === token()) return;
  const { name, scopes, functions } = await call("v1/token");
  asked = token();
  const has = (scope) => scopes.includes(scope);
  const allowed = {
    call: has("submit"),
    list: has("read") || has("deploy"),
    change: has("deploy"),
    read: has("read"),
    oversee: has("read") && !functions,
    play: has("admin") && document.body.hasAttribute("data-play"),
  };
  document.body.dataset.may = Object.keys(allowed).filter((what) => allowed[what]).join(" ");
  const limit = functions ? ` for ${functions.join(", ")}` : "";
  setText(byId("token-name"), name ? `Token “${name}” with ${has("admin") ? "admin" : scopes.join(", ")}${limit}` : "");
  byId("sign-out").hidden = asked === null;
}
