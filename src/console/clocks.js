// Compares the vector clocks of a shard's replicas with each other and with the browser's.
//
// A replica has the write (writer, t) if its clock covers t, or if its watermark for that writer's
// node has passed t (protocol §2 and §6).

import { byName } from "./format.js";

/**
 * @typedef {import("./monitor.js").Replica} Replica
 * @typedef {import("./monitor.js").Clock} Clock
 * @typedef {Map<string, {clock: Clock, ms: number}>} Reports
 * @typedef {Record<string, Record<string, number>>} Clocks Timestamps by range and by writer.
 * @typedef {{id: string, address: string, newest: number, observed: number}} Writer
 *   `newest` is its last write in any clock, and `observed` its entry in the browser's, or 0.
 * @typedef {"has" | "awaits" | "lacks" | "unknown"} Coverage
 * @typedef {{timestamp: number, coverage: Coverage}} Cell
 * @typedef {{replica: Replica, reportMs: number | null, cells: Cell[], coverage: Coverage,
 *   blocksBrowser: boolean}} Row
 */

/** @param {string} writer */
function addressOf(writer) {
  return writer.slice(0, writer.lastIndexOf("@"));
}

/** @param {Clock} clock @param {string} writer @param {number} timestamp */
function covers({ writers, watermarks }, writer, timestamp) {
  return timestamp <= Math.max(writers[writer] || 0, watermarks[addressOf(writer)] || 0);
}

/** @param {Clock[]} clocks @param {Record<string, number>} observed @returns {Writer[]} */
function writersOf(clocks, observed) {
  const all = [observed, ...clocks.map((it) => it.writers)];
  const ids = [...new Set(all.flatMap((it) => Object.keys(it)))].sort(byName);
  const writers = ids.map((id) => ({
    id,
    address: addressOf(id),
    newest: Math.max(...all.map((it) => it[id] || 0)),
    observed: observed[id] || 0,
  }));
  return writers.filter((it) => it.newest > 0);
}

/** @param {Replica} replica @param {Clock | null} clock @param {Writer} writer @returns {Cell} */
function cellOf(replica, clock, { id, address, newest }) {
  if (!clock) return { timestamp: 0, coverage: "unknown" };
  const timestamp = clock.writers[id] || 0;
  if (covers(clock, id, newest)) return { timestamp, coverage: "has" };
  // The reports are not simultaneous, so a healthy replica often trails the newest of them.
  const isHealthy = replica.clock && replica.state === "up" && !replica.behind;
  if (!isHealthy) return { timestamp, coverage: "lacks" };
  const isOwn = address === replica["socket-address"];
  return isOwn ? { timestamp: newest, coverage: "has" } : { timestamp, coverage: "awaits" };
}

/**
 * @param {Replica[]} replicas The owners of one shard.
 * @param {Reports} reports
 * @param {Clocks} browser
 * @returns {{range: string, writers: Writer[], rows: Row[]}}
 */
export function compareClocks(replicas, reports, browser) {
  const known = replicas.map((it) => reports.get(it["socket-address"]));
  const newestFirst = known.flatMap((it) => it || []).sort((a, b) => b.ms - a.ms);
  const range = newestFirst.length > 0 ? newestFirst[0].clock.range : "";
  // A report from before a reshard is about other keys.
  const clocks = newestFirst.map((it) => it.clock).filter((it) => it.range === range);
  const writers = writersOf(clocks, browser[range] || {});
  const rows = replicas.map((replica, index) => {
    const report = known[index];
    const clock = report && report.clock.range === range ? report.clock : null;
    const cells = writers.map((writer) => cellOf(replica, clock, writer));
    /** @type {Coverage[]} */
    const worstFirst = ["lacks", "awaits"];
    const worst = worstFirst.find((it) => cells.some((cell) => cell.coverage === it));
    const blocksBrowser = clock !== null && writers.some(({ id, observed }, column) =>
      cells[column].coverage === "lacks" && !covers(clock, id, observed));
    /** @type {Coverage} */
    const coverage = clock ? worst || "has" : "unknown";
    const reportMs = report && clock ? report.ms : null;
    return { replica, reportMs, cells, coverage, blocksBrowser };
  });
  return { range, writers, rows };
}
