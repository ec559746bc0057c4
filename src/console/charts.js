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
 * Returns the groups of nodes on the ring: the zones if there are several, and else the shards.
 * @param {Status} status
 */
function groupsOf(status) {
  const shards = shardsOf(status);
  const zones = [...new Set(status.replicas.map((it) => it.zone))].sort();
  if (zones.length < 2) return shards.map((it) => ({ ...it, isZone: false }));
  const byShard = shards.flatMap((it) => it.replicas);
  const inZone = (/** @type {unknown} */ zone) => byShard.filter((it) => it.zone === zone);
  return zones.map((zone) => ({ id: zone ?? "no zone", replicas: inZone(zone), isZone: true }));
}

/**
 * Draws the band behind the nodes of a zone, and its name along the outer edge.
 * @param {string} name @param {number} index
 * @param {number} from @param {number} to The turns of its first and its last node.
 */
function zoneBand(name, index, from, to) {
  /** @param {number} start @param {number} end @param {number} radius */
  const arc = (start, end, radius) => {
    const flags = `${Number(Math.abs(end - start) > 0.5)} ${Number(end > start)}`;
    return `M${point(start, radius)}A${radius} ${radius} 0 ${flags} ${point(end, radius)}`;
  };
  const middle = (from + to) / 2;
  // In the lower half the text runs the other way, so that it is upright.
  const reach = middle > 0.5 ? -0.2 : 0.2;
  const id = `zone-edge-${index}`;
  return h("g.zone", { key: name },
    h("path.band", { d: arc(from, to + 0.001, RADIUS) }),
    h("path", { id, d: arc(middle - reach, middle + reach, RADIUS + 24) }),
    h("text", {}, h("textPath", { href: `#${id}`, startOffset: "50%" }, name)));
}

/**
 * Draws the nodes on a ring, group by group. The cards below it say the same in words.
 * @param {Status} status
 */
export function ring(status) {
  const { replicas } = status;
  const groups = groupsOf(status);
  const gap = groups.length > 1 ? 0.6 : 0;
  const step = 1 / (replicas.length + gap * groups.length);
  const places = new Map();
  let next = (step * (1 + gap)) / 2;
  const labels = groups.map(({ id, replicas: members, isZone }, index) => {
    const [from, to] = [next, next + step * (members.length - 1)];
    for (const member of members) {
      places.set(member["socket-address"], point(next, replicas.length > 1 ? RADIUS : 0));
      next += step;
    }
    next += step * gap;
    if (isZone) return zoneBand(String(id), index, from, to);
    const [x, y] = point((from + to) / 2, RADIUS + 23);
    return groups.length > 1 && groups.length <= 24 && h("text", { x, y }, id);
  });
  const nodes = replicas.map((replica) => {
    const key = replica["socket-address"];
    const [cx, cy] = places.get(key);
    return h("circle.dot", { key, cx, cy, r: Math.min(9, 190 * step), class: replicaTone(replica) },
      h("title", {}, `${key}: ${replica.state}`));
  });
  return h("svg.ring", { viewBox: "-104 -104 208 208", "aria-hidden": "true" },
    h("circle.orbit", { r: RADIUS }), labels, chords(replicas, places), nodes);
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
