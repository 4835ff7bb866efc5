// What the visitor's token allows. The style sheet hides each element whose `data-needs` it does not, and each whose
// `data-lacks` it does.

import { call, token } from "./api.js";
import { byId, setText } from "./dom.js";

let asked;

/** Whether the visitor may `call` functions, `list` them, `change` their outboxes, `read` the platform's state, or `play` with its pods. */
export const may = (what) => document.body.dataset.may?.split(" ").includes(what) ?? false;

/** Asks the gateway, if the token is another one or the answer is `old`. */
export async function learnScopes(isOld) {
  if (!isOld && asked === token()) return;
  const { name, scopes } = await call("v1/token");
  asked = token();
  const has = (scope) => scopes.includes(scope);
  const allowed = {
    call: has("submit"),
    list: has("read") || has("deploy"),
    change: has("deploy"),
    read: has("read"),
    play: has("admin") && document.body.hasAttribute("data-play"),
  };
  document.body.dataset.may = Object.keys(allowed).filter((what) => allowed[what]).join(" ");
  setText(byId("token-name"), name ? `Token “${name}” with ${has("admin") ? "admin" : scopes.join(", ")}` : "");
  byId("sign-out").hidden = asked === null;
}
