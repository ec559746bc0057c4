// The causality view: for each shard, the browser's vector clock above those of the replicas.

import { resetSession } from "./access.js";
import { compareClocks } from "./clocks.js";
import { h } from "./dom.js";
import { DEMO_PREFIX, DEMO_TTL_S, browserClocks, experiment, runExperiment } from "./experiment.js";
import { age, plural, shortener, timeOfDay } from "./format.js";
import { HISTORY_MS, monitor, onStatus, shardsOf } from "./monitor.js";
import { badge, button, nodeName, notice } from "./widgets.js";

/**
 * @typedef {import("./monitor.js").Status} Status
 * @typedef {import("./clocks.js").Row} Row
 * @typedef {import("./clocks.js").Writer} Writer
 * @typedef {import("./widgets.js").Tone} Tone
 */

/** More writers than this are shown only if the browser depends on them or a replica lacks them. */
const COLUMNS_MAX = 6;
const HISTORY_BARS = 30;
/** The history has a gap where the tab was hidden or offline for longer than this. */
const POLL_GAP_MS = 10000;

/** @type {Record<import("./clocks.js").Coverage, {tone: Tone, mark: string, text: string}>} */
const COVERAGE = {
  has: { tone: "good", mark: "✓", text: "up to date" },
  awaits: { tone: "idle", mark: "→", text: "on its way" },
  lacks: { tone: "warn", mark: "✕", text: "behind" },
  unknown: { tone: "idle", mark: "?", text: "no report" },
};

/**
 * The last minute of each replica.
 * @type {Map<string, Array<{ms: number, tone: Tone}>>}
 */
let histories = new Map();

onStatus((status) => {
  const ms = status["time-ms"];
  const compared = shardsOf(status).map((it) => compareClocks(it.replicas, monitor.reports, {}));
  histories = new Map(compared.flatMap((it) => it.rows).map(({ replica, coverage }) => {
    const address = replica["socket-address"];
    const recent = (histories.get(address) || []).filter((it) => it.ms > ms - HISTORY_MS);
    /** @type {Tone} */
    const tone = replica.clock ? "good" : "idle";
    return [address, [...recent, { ms, tone: coverage === "lacks" ? "warn" : tone }]];
  }));
});

/** @param {string} address @param {number} nowMs */
function historyBars(address, nowMs) {
  const history = histories.get(address) || [];
  const barMs = HISTORY_MS / HISTORY_BARS;
  const bars = Array.from({ length: HISTORY_BARS }, (_, index) => {
    const ms = nowMs - (HISTORY_BARS - 1 - index) * barMs;
    const sample = history.filter((it) => it.ms <= ms && it.ms > ms - POLL_GAP_MS).pop();
    const [y, height] = sample && sample.tone === "warn" ? [0, 18] : [5, 8];
    return h("rect", { x: index * 5, y, width: 3, height, rx: 1.5, class: sample && sample.tone });
  });
  const wasBehind = history.some((it) => it.tone === "warn");
  const label = wasBehind ? "Was behind in the last minute" : "Not seen behind in the last minute";
  return h("svg.history", { viewBox: "0 0 148 18", role: "img", "aria-label": label }, bars);
}

/** @param {import("./clocks.js").Cell} cell */
function clockEntry({ timestamp, coverage }) {
  const { tone, mark, text } = COVERAGE[coverage];
  // A replica may leave out an ended writer whose writes are all stable.
  const absent = { has: "stable", awaits: "nothing", lacks: "nothing", unknown: "unknown" };
  return h("span.entry", { class: tone, title: timestamp > 0 && `Timestamp ${timestamp}` },
    h("span", { role: "img", "aria-label": text }, mark),
    timestamp > 0 ? timeOfDay(timestamp) : absent[coverage]);
}

/** @param {Row} row @param {number} nowMs */
function remark({ replica, reportMs, blocksBrowser }, nowMs) {
  const notes = [
    !replica.clock && (reportMs === null
      ? "Does not respond."
      : `Does not respond; last report ${age((nowMs - reportMs) / 1000)} ago.`),
    blocksBrowser && "Lacks a write that this browser has seen.",
  ];
  return notes.filter(Boolean).map((note) => h("span.hint", {}, note));
}

/**
 * Returns the indices of the writers to show.
 * @param {Writer[]} writers
 * @param {Row[]} rows
 */
function chooseColumns(writers, rows) {
  return [...writers.keys()].filter((column) => column < COLUMNS_MAX ||
    writers[column].observed > 0 || rows.some((row) => row.cells[column].coverage === "lacks"));
}

/** @param {Writer} writer @param {Writer[]} writers @param {(address: string) => string} shorten */
function writerName({ id, address }, writers, shorten) {
  const hasRestarted = writers.filter((it) => it.address === address).length > 1;
  return shorten(address) + (hasRestarted ? ` @${id.slice(-4)}` : "");
}

/** @param {import("./monitor.js").Shard} shard @param {Status} status */
function shardClocks({ id, replicas }, status) {
  const { writers, rows } = compareClocks(replicas, monitor.reports, browserClocks());
  const columns = chooseColumns(writers, rows);
  const shorten = shortener(status.replicas.map((it) => it["socket-address"]));
  const nowMs = status["time-ms"];
  /** @param {(column: number) => import("./dom.js").Tag} entry */
  const clock = (entry) => h("td.vector", {}, h("div.entries", {}, columns.map((column) =>
    h("span.writer", { key: writers[column].id },
      h("span.mono", { title: writers[column].id }, writerName(writers[column], writers, shorten)),
      entry(column))),
  columns.length === 0 && h("span.hint", {}, "No writes yet")));
  const entries = writers.filter((it) => it.observed > 0).length;
  const browserRow = h("tr.browser", {},
    h("th", { scope: "row" }, "This browser"),
    clock((column) => (writers[column].observed > 0
      ? h("span.entry.observed", {}, h("span", { "aria-hidden": "true" }, "◆"),
        timeOfDay(writers[column].observed))
      : h("span.entry.blank", {}, "no entry"))),
    h("td.outcome.hint", { colspan: 2 },
      entries > 0 ? `Depends on ${plural(entries, "writer")}` : "Depends on no recent write"));
  const replicaRows = rows.map((row) => {
    const address = row.replica["socket-address"];
    const { tone, text } = COVERAGE[row.coverage];
    const isSilent = !row.replica.clock && row.coverage === "has";
    return h("tr", { key: address, "data-node": address, class: !row.replica.clock && "silent" },
      h("th", { scope: "row" }, nodeName(address), remark(row, nowMs)),
      clock((column) => clockEntry(row.cells[column])),
      h("td.outcome", {}, isSilent ? badge("idle", "silent") : badge(tone, text)),
      h("td.past", {}, historyBars(address, nowMs)));
  });
  const hidden = writers.length - columns.length;
  return h("section.shard", { key: id },
    h("header.heading", {}, h("h2", {}, `Shard ${id}`),
      h("p.muted", {}, plural(writers.length, "writer"),
        hidden > 0 && ` · ${hidden} not shown, because no replica is behind them`)),
    h("div.card", {}, h("table.clocks", { "aria-label": `Vector clocks of shard ${id}` },
      h("thead", {}, h("tr", {}, h("th", {}, "Holder"), h("th", {}, "Last write from each writer"),
        h("th", {}, "State"), h("th.past", {}, "Last minute"))),
      h("tbody", {}, browserRow, replicaRows))));
}

/** @param {Status} status */
function tryIt(status) {
  const { isBusy, wrote, failure } = experiment;
  const outcome = isBusy ? "Writing…" : wrote > 0 && `Wrote ${plural(wrote, "key")}.`;
  return h("section.card.try", {},
    h("header", {}, h("h2", {}, "Try it"), h("span.hint", { role: "status" }, outcome)),
    h("p.muted", {}, "On a test cluster, freeze another node with ", h("code", {}, "kill -STOP"),
      " and make a write. Then resume the node with ", h("code", {}, "kill -CONT"), "."),
    h("div.actions", {},
      button("Make a write", () => runExperiment(status["shard-count"]),
        { id: "demo-write", class: "primary", "aria-disabled": isBusy && "true" }),
      button("Reset metadata", resetSession)),
    failure ? notice("bad", failure) : null,
    h("p.hint", {}, "Writes ", h("code", {}, `${DEMO_PREFIX}N`),
      ` in each shard, for ${DEMO_TTL_S} s.`));
}

/** @param {Status} status */
export function causalityView(status) {
  return h("div.view", { key: "causality" },
    h("div.overview", {},
      h("section.intro", {},
        h("h1", {}, "Which replica has which write"),
        h("p", {}, "A vector clock names the last write from each writer. This browser sends its ",
          "clock with every request, and a replica that lacks one of those writes waits or ",
          "refuses, so you never see older data than before."),
        h("p.muted", {}, "Once every replica has a write, it is stable, and the next response ",
          "drops its entry from the browser's metadata.")),
      tryIt(status)),
    shardsOf(status).filter((it) => it.id !== null).map((shard) => shardClocks(shard, status)));
}
