// The key figures of the platform.

import { byId, el, list, setText, span } from "./dom.js";

/** Rates are those of this time. */
const WINDOW_MS = 10_000;

/** The earlier looks within that time, and the one before them. */
const looks = [];

/** Shows the figures that follow from `/v1/requests`, `/v1/queues` and `/v1/scaling`. */
export function showFigures({ ended, requests }, queues, scaling) {
  const times = requests.filter((request) => request.elapsed_ms != null).map(({ id, elapsed_ms }) => [id, elapsed_ms]);
  const now = { at: performance.now(), ended, times: new Map(times) };
  // The gateway counts anew after a restart.
  if (ended < looks.at(-1)?.ended) looks.length = 0;
  looks.push(now);
  while (looks.length > 2 && now.at - looks[1].at > WINDOW_MS) looks.shift();
  const [since] = looks;
  const rate = now.at > since.at ? ((ended - since.ended) * 1000) / (now.at - since.at) : 0;
  const taken = times.filter(([id]) => !since.times.has(id)).map(([, ms]) => ms);
  const sum = (all, of) => all.reduce((sum, one) => sum + of(one), 0);
  const dead = sum(queues, (queue) => queue.dead);
  const figures = [
    ["requests ended", String(ended)],
    ["requests a second", rate.toFixed(rate < 10 ? 1 : 0)],
    ["mean time to answer", taken.length ? span(sum(taken, Number) / taken.length) : "–"],
    ["waiting in queues", String(sum([...queues, ...scaling], (one) => one.waiting))],
    ["worker sets", String(sum(scaling, (one) => one.ready))],
    ...(dead > 0 ? [["dead letters", String(dead)]] : []),
  ];
  list(
    byId("figures"),
    figures,
    ([name]) => name,
    ([name]) => el("div", {}, el("dt", {}, name), el("dd")),
    (element, [, value]) => setText(element.lastChild, value),
  );
}
