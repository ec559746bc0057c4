// The cluster view: the verdict, the traffic, a reshard's progress, the Redis homes, and the nodes
// by shard.

import { isCopying, linkTone, replicaTone, ring, trafficChart } from "./charts.js";
import { h, redraw } from "./dom.js";
import { age, bytes, count, duration, plural, sentence } from "./format.js";
import { monitor, shardsOf } from "./monitor.js";
import { badge, figure, nodeName, storeMeter } from "./widgets.js";

/**
 * @typedef {import("./monitor.js").Status} Status
 * @typedef {import("./monitor.js").Replica} Replica
 * @typedef {import("./monitor.js").Shard} Shard
 */

/** In a larger cluster, each node's table of links starts closed. */
const OPEN_LINKS_MAX = 8;

/**
 * The user's choice to open or close a node's links.
 * @type {Map<string, boolean>}
 */
const opened = new Map();

/** @param {string} tone @param {import("./monitor.js").Finding} finding */
function findingItem(tone, { what, next }) {
  return h("li", { class: tone }, h("strong", {}, sentence(what)), h("span", {}, sentence(next)));
}

/** @param {Shard} shard */
function keyCount({ replicas }) {
  const counts = replicas.flatMap(({ keys }) => (keys === null ? [] : [keys]));
  return counts.length > 0 ? Math.max(...counts) : null;
}

/** @param {Status} status */
function verdict(status) {
  const { well, summary, problems, replicas, "stable-age-seconds": stableAge } = status;
  const up = replicas.filter((it) => it.state === "up").length;
  const counts = shardsOf(status).filter((it) => it.id !== null).map(keyCount);
  const keys = counts.includes(null) ? null : counts.reduce((a, b) => Number(a) + Number(b), 0);
  return h("section.card.verdict", { id: "verdict", class: well ? "good" : "bad" },
    h("div.verdict-text", {},
      h("h1", {}, "The cluster is ", h("em", {}, well ? "well" : "not well")),
      h("p.muted", {},
        well ? sentence(summary || "") : `${plural(problems.length, "problem")} found`),
      h("dl.figures.large", {},
        figure("Nodes up", [count(up), h("small", {}, ` / ${replicas.length}`)]),
        figure("Shards", count(status["shard-count"])),
        figure("Keys", count(keys)),
        figure("Stable as of",
          stableAge === null ? "–" : [age(stableAge), h("small", {}, " ago")]))),
    ring(status));
}

/** @param {Status} status */
function findings({ problems, warnings }) {
  return problems.length + warnings.length > 0 &&
    h("ul.findings", { tabindex: 0, "aria-label": "Problems and warnings" },
      problems.map((it) => findingItem("bad", it)),
      warnings.map((it) => findingItem("warn", it)));
}

/** @param {import("./monitor.js").Reshard} reshard */
function reshardProgress({ description, nodes, ready }) {
  return h("section.card.reshard", { id: "reshard" },
    h("h2", {}, "Resharding"),
    h("progress", { max: nodes, value: ready, "aria-label": "Nodes that have their keys" }),
    h("p.muted", {}, sentence(description)));
}

/** @param {Status} status */
function redisHomes({ "redis-homes": groups }) {
  return groups.length > 0 && h("section.card.homes", { id: "homes" },
    h("h2", {}, "Redis homes"),
    h("dl.figures", {}, groups.map(({ site, homes }) =>
      figure(site === null ? "Global keys" : `Site ${site}`,
        homes.length > 0 ? homes.map(nodeName) : "None"))));
}

/** @param {import("./monitor.js").Link} link */
function linkRow(link) {
  return h("tr", { key: link.peer },
    h("th", { scope: "row" }, nodeName(link.peer)),
    h("td", {}, h("span.state", { class: linkTone(link.state) }, link.state)),
    h("td.number", {}, duration(link["round-trip-seconds"])),
    h("td.number", {}, duration(link["lag-seconds"])));
}

/** @param {Replica} replica @param {boolean} startsOpen */
function linkTable({ "socket-address": address, links }, startsOpen) {
  const open = opened.has(address) ? opened.get(address) : startsOpen;
  const steady = links.filter((it) => it.state === "steady").length;
  const isEncrypted = links.every((it) => it.encrypted);
  /** @param {Event} event */
  const onclick = (event) => {
    event.preventDefault();
    opened.set(address, !open);
    redraw();
  };
  return h("details.links", { open },
    h("summary", { onclick, class: steady < links.length && "warn" },
      `${steady} of ${plural(links.length, "link")} steady`, isEncrypted && ", encrypted"),
    open && h("table", { "aria-label": `Links of ${address}` },
      h("thead", {}, h("tr", {},
        h("th", {}, "Peer"), h("th", {}, "State"),
        h("th.number", {}, "Round trip"), h("th.number", {}, "Lag"))),
      h("tbody", {}, links.map(linkRow))));
}

/**
 * Says what is wrong with a replica, if anything.
 * @param {Replica} replica
 */
function trouble(replica) {
  const { reason, behind, clock, "missed-for-seconds": missed } = replica;
  if (isCopying(replica)) {
    return `Has copied ${count(replica["slots-copied"])} of its ${count(replica.slots)} slots.`;
  }
  if (reason) return sentence(reason);
  if (replica.away) return "Its peers have stopped waiting for it. It merges when it returns.";
  if (!clock && replica.state !== "up") {
    return missed === null ? "No response." : `No response. Its peers lost it ${age(missed)} ago.`;
  }
  return behind && `${age(Number(replica["behind-seconds"]))} behind ${behind.join(", ")}`;
}

/** @param {Replica} replica */
function stateName(replica) {
  const { state, away, behind } = replica;
  if (state === "down" && away) return "away";
  if (state === "up" && isCopying(replica)) return "copying";
  return state === "up" && behind ? "behind" : state.replace("-", " ");
}

/** @param {Replica} replica @param {Status} status */
function nodeCard(replica, status) {
  const { "socket-address": address, zone, version, links } = replica;
  const [tone, problem] = [replicaTone(replica), trouble(replica)];
  const [disk, free] = [replica["disk-bytes"], replica["disk-free-bytes"]];
  const notes = [
    zone,
    replica["redis-site"] && `site ${replica["redis-site"]}`,
    version && `version ${version}`,
    disk !== null && `${bytes(disk)} on disk, ${bytes(free)} free`,
    address === status.asked && "serves this page",
    status.reshard && status.reshard.copying.includes(address) && "copying keys",
  ];
  return h("article.card.node", { key: address, class: tone, "data-node": address },
    h("header", {},
      h("h3", {}, nodeName(address)),
      badge(tone, stateName(replica))),
    h("p.hint", {}, notes.filter(Boolean).join(" · ")),
    h("dl.figures", {},
      figure("Keys", count(replica.keys)),
      figure("Store", bytes(replica["store-bytes"])),
      figure("Memory", bytes(replica["memory-bytes"])),
      figure("Req/s", count(monitor.rates.get(address) ?? null))),
    storeMeter(replica),
    problem ? h("p.trouble", {}, problem) : null,
    links.length > 0 && linkTable(replica, status.replicas.length <= OPEN_LINKS_MAX));
}

/** @param {Shard} shard @param {Status} status */
function shardSection(shard, status) {
  const { id, replicas } = shard;
  const up = replicas.filter((it) => it.state === "up").length;
  const keys = id === null ? null : keyCount(shard);
  return h("section.shard", { key: id, "data-shard": id },
    h("header.heading", {},
      h("h2", {}, id === null ? "In no shard" : `Shard ${id}`),
      h("p.muted", {}, `${up} of ${replicas.length} up`,
        keys !== null && ` · ${plural(keys, "key")}`)),
    h("div.nodes", {}, replicas.map((replica) => nodeCard(replica, status))));
}

/** @param {Status} status */
export function clusterView(status) {
  return h("div.view", { key: "cluster" },
    h("div.overview", {}, verdict(status), trafficChart(monitor.traffic), findings(status)),
    status.reshard && status.reshard.pending && reshardProgress(status.reshard),
    redisHomes(status),
    shardsOf(status).map((shard) => shardSection(shard, status)));
}
