// The two drawings of the cluster view: the ring of nodes and links, and the request rate.

import { h } from "./dom.js";
import { count } from "./format.js";
import { HISTORY_MS, shardsOf } from "./monitor.js";

/**
 * @typedef {import("./monitor.js").Status} Status
 * @typedef {import("./monitor.js").Replica} Replica
 * @typedef {import("./widgets.js").Tone} Tone
 */

const RADIUS = 70;
/** Beyond this many nodes, the steady links between shards would fill the ring. */
const FULL_MESH_MAX = 12;

/** @param {Replica} replica */
export function isCopying({ slots, "slots-copied": copied }) {
  return Number(copied) < Number(slots);
}

/** @param {Replica} replica @returns {Tone} */
export function replicaTone(replica) {
  const { state, behind } = replica;
  if (state === "up") return behind || isCopying(replica) ? "warn" : "good";
  return state === "down" ? "bad" : "warn";
}

/** @param {string} state @returns {Tone} */
export function linkTone(state) {
  if (state === "steady") return "good";
  return state === "settling" ? "warn" : "bad";
}

/** @param {number} turns From the left, clockwise. @param {number} radius */
function point(turns, radius) {
  const angle = 2 * Math.PI * turns;
  return [-radius * Math.cos(angle), -radius * Math.sin(angle)].map((it) => it.toFixed(1));
}

/**
 * Returns one line for each pair of nodes, in the worse of the states that its ends report.
 * @param {Replica[]} replicas
 * @param {Map<string, string[]>} places
 */
function chords(replicas, places) {
  const shardOf = new Map(replicas.map((it) => [it["socket-address"], it["shard-id"]]));
  const lines = new Map();
  for (const { "socket-address": address, links } of replicas) {
    for (const { peer, state } of links) {
      const key = [address, peer].sort().join(" ");
      const isInner = shardOf.get(address) === shardOf.get(peer);
      const isPlain = lines.has(key) || (!isInner && replicas.length > FULL_MESH_MAX);
      if (!places.has(peer) || (state === "steady" && isPlain)) continue;
      const d = `M${places.get(address)}L${places.get(peer)}`;
      const selector = isInner ? "path.chord.inner" : "path.chord";
      lines.set(key, h(selector, { key, d, class: linkTone(state) }));
    }
  }
  return [...lines.values()];
}

/**
 * Draws the nodes on a ring, shard by shard. The cards below it say the same in words.
 * @param {Status} status
 */
export function ring(status) {
  const { replicas } = status;
  const shards = shardsOf(status);
  const gap = shards.length > 1 ? 0.6 : 0;
  const step = 1 / (replicas.length + gap * shards.length);
  const places = new Map();
  let next = (step * (1 + gap)) / 2;
  const labels = shards.map(({ id, replicas: owners }) => {
    const [x, y] = point(next + (step * (owners.length - 1)) / 2, RADIUS + 23);
    for (const owner of owners) {
      places.set(owner["socket-address"], point(next, replicas.length > 1 ? RADIUS : 0));
      next += step;
    }
    next += step * gap;
    return shards.length > 1 && shards.length <= 24 && h("text", { x, y }, id);
  });
  const nodes = replicas.map((replica) => {
    const key = replica["socket-address"];
    const [cx, cy] = places.get(key);
    return h("circle.dot", { key, cx, cy, r: Math.min(9, 190 * step), class: replicaTone(replica) },
      h("title", {}, `${key}: ${replica.state}`));
  });
  return h("svg.ring", { viewBox: "-104 -104 208 208", "aria-hidden": "true" },
    h("circle.orbit", { r: RADIUS }), chords(replicas, places), nodes, labels);
}

/**
 * Rounds up to 1, 2 or 5 times a power of ten.
 * @param {number} number
 */
function scaleFor(number) {
  const power = 10 ** Math.floor(Math.log10(number));
  return power * ([1, 2, 5].find((it) => it * power >= number) || 10);
}

/** @param {Array<{ms: number, rate: number}>} traffic */
export function trafficChart(traffic) {
  const last = traffic[traffic.length - 1];
  const peak = Math.max(0, ...traffic.map((it) => it.rate));
  const scale = scaleFor(Math.max(10, peak));
  const points = traffic.map(({ ms, rate }) =>
    [100 - (100 * (last.ms - ms)) / HISTORY_MS, 100 - (100 * rate) / scale]);
  const label = `Requests per second over the last minute. The peak was ${count(peak)}.`;
  return h("section.card.traffic", {},
    h("h2", {}, "Requests per second"),
    h("p.big", { id: "rate" }, count(last ? last.rate : null)),
    h("div.plot", {},
      h("span.axis.scale", {}, count(scale)),
      h("svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label },
        h("path.grid", { d: "M0 0H100M0 50H100M0 100H100" }),
        last && h("path.area", { d: `M${points[0][0]},100L${points.join("L")}V100Z` }),
        last && h("path.line", { d: `M${points.join("L")}` }))),
    h("p.axis", {}, h("span", {}, "1 min ago"), h("span", {}, "now")));
}
