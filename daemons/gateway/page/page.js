// Reads the platform's state as long as the page is visible, and hands it to the parts of the page.

import { Away, call, Problem, signOut } from "./api.js";
import { offerCharts, showChart } from "./chart.js";
import { byId, el, moment, setText } from "./dom.js";
import { know, retell, start } from "./expression.js";
import { showFaults } from "./faults.js";
import { showFigures } from "./figures.js";
import { doubtFunctions, refreshFunctions, showFunctions, showWorkers } from "./functions.js";
import { showHealth } from "./health.js";
import { showLies } from "./lies.js";
import { showSets } from "./platform.js";
import { showRequests } from "./requests.js";
import { learnScopes, may } from "./scopes.js";

/** The time between two looks, and the number of looks between two that also read what seldom changes. */
const EVERY_MS = 1000;
const SELDOM = 10;

/** The number of looks between two that also ask for the conditions. */
const HEALTH = 3;

/** Each so many functions make their list wait for one more look, because it is long then. */
const FUNCTIONS_PER_LOOK = 100;

/** A control plane that has crashed is back within this time. */
const RESTART_MS = 5000;

let functionsDue = 0;

/** Shows a part of the state, or why the gateway refuses it. */
async function part(section, show) {
  const old = byId(section).querySelector(":scope > .refused");
  try {
    const shown = await show();
    old?.remove();
    return shown;
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    if (error.status >= 500) throw new Away(error.detail);
    setText(old ?? byId(section).appendChild(el("p", { class: "refused error" })), error.message);
  }
}

/** Returns the recent requests. */
async function lookAtPlatform() {
  const needs = { status: "read", scaling: "oversee", queues: "oversee", faults: "oversee", requests: "read", inject: "play" };
  const asked = Object.entries(needs).map(([path, need]) => (may(need) ? call(`v1/${path}`) : []));
  const [processes, scaling, queues, faults, recent, told] = await Promise.all(asked);
  showSets(processes, faults, told);
  showWorkers(processes);
  showFigures(recent, queues, scaling);
  showFaults(faults);
  showLies(faults, recent.requests);
  retell();
  showRequests(recent.requests);
  offerCharts(scaling);
  return recent.requests;
}

async function lookAtFunctions(number) {
  const functions = await call("v1/functions");
  functionsDue = number + Math.min(SELDOM, functions.length / FUNCTIONS_PER_LOOK);
  know(functions);
  showFunctions(functions);
}

async function look(number) {
  const isSeldom = number % SELDOM === 0;
  await part("top", () => learnScopes(isSeldom));
  const [requests] = await Promise.all([
    may("read") && part("platform", lookAtPlatform),
    may("read") && number % HEALTH === 0 && part("platform", async () => showHealth(await call("v1/health"))),
    may("list") && (number === 0 || number >= functionsDue) && part("functions", () => lookAtFunctions(number)),
  ]);
  // After a time without answers, nothing tells what has changed.
  if (number === 0) doubtFunctions();
  if (may("list")) refreshFunctions(requests);
  if (may("oversee")) await part("load", () => showChart(isSeldom));
}

/** Says whether the platform answers. From outside, one that was stopped looks like one that has crashed, until that is back. */
function say(awaySince) {
  const isAway = awaySince !== null;
  document.body.toggleAttribute("data-away", isAway);
  setText(byId("state"), isAway ? "No answer" : "Running");
  byId("away").hidden = !isAway;
  if (!isAway) return;
  const why =
    Date.now() - awaySince < RESTART_MS
      ? "It was stopped, or its control plane is restarting."
      : "It was stopped, or can't be reached. This page goes on when it runs again, as after “quorate up”.";
  setText(byId("away"), `The platform has not answered since ${moment(awaySince)}. ${why} What you see is from before.`);
}

async function watch() {
  let awaySince = null;
  for (let number = 0; ; number += 1) {
    try {
      if (!document.hidden) {
        await look(number);
        say((awaySince = null));
      } else {
        // It begins anew when the page is visible again.
        number = -1;
      }
    } catch (error) {
      if (!(error instanceof Away)) throw error;
      // The same when the platform is back.
      number = -1;
      say((awaySince ??= Date.now()));
    }
    await new Promise((done) => setTimeout(done, EVERY_MS));
  }
}

byId("sign-out").addEventListener("click", signOut);
setText(byId("own-url"), new URL(".", document.baseURI).href.slice(0, -1));
start();
watch();
