// Polls `GET status`, and keeps the recent history that the views draw.

import { access, fetchRoute, noteFailure, onAccess } from "./access.js";
import { Alarm } from "./alarm.js";
import { redraw } from "./dom.js";
import { byName } from "./format.js";
import { onTabRank, tabRank } from "./tabs.js";

/**
 * @typedef {{what: string, next: string}} Finding
 * @typedef {{range: string, writers: Record<string, number>,
 *   watermarks: Record<string, number>}} Clock
 * @typedef {{peer: string, state: string, "round-trip-seconds": number | null,
 *   "lag-seconds": number | null, encrypted: boolean | null}} Link
 * @typedef {{"socket-address": string, state: string, reason: string | null,
 *   "shard-id": string | null, zone: string | null, "missed-for-seconds": number | null,
 *   "behind-seconds": number | null, behind: string[] | null, keys: number | null,
 *   "store-bytes": number | null, "memory-bytes": number | null, "disk-bytes": number | null,
 *   "disk-free-bytes": number | null, requests: number | null, links: Link[],
 *   away: boolean, version: string | null, slots: number | null, "slots-copied": number | null,
 *   "store-max-bytes": number | null, "store-used-percent": number | null,
 *   clock: Clock | null, "redis-site": string | null}} Replica
 * @typedef {{site: string | null, nodes: string[], homes: string[], roster: string[],
 *   witness: string | null, protected: boolean | null, remedy: string | null}} HomeGroup
 * @typedef {{description: string, nodes: number, ready: number, copying: string[],
 *   pending: boolean}} Reshard
 * @typedef {{well: boolean, summary: string | null, problems: Finding[], warnings: Finding[],
 *   asked: string, "time-ms": number, "shard-count": number,
 *   "stable-age-seconds": number | null, reshard: Reshard | null, replicas: Replica[],
 *   "redis-homes": HomeGroup[],
 *   "redis-databases": Array<{database: number, role: string}>}} Status
 * @typedef {{id: string | null, replicas: Replica[]}} Shard
 */

export const HISTORY_MS = 60000;
const INTERVAL_MS = 1000;
const TIMEOUT_MS = 10000;

export const monitor = {
  /**
   * The last response, which stays while the node is unreachable.
   * @type {Status | null}
   */
  status: null,
  /** @type {import("./access.js").Failure | null} */
  failure: null,
  /**
   * The last clock of each member, and its time.
   * @type {Map<string, {clock: Clock, ms: number}>}
   */
  reports: new Map(),
  /**
   * Requests per second at each member that responded twice.
   * @type {Map<string, number>}
   */
  rates: new Map(),
  /**
   * Requests per second in the cluster.
   * @type {Array<{ms: number, rate: number}>}
   */
  traffic: [],
};

const alarm = new Alarm();
/** @type {Array<(status: Status) => void>} */
const listeners = [];
/**
 * Each member's last request counter.
 * @type {Map<string, {requests: number, ms: number}>}
 */
const counters = new Map();

/** @param {(status: Status) => void} listener */
export function onStatus(listener) {
  listeners.push(listener);
}

export function refreshStatus() {
  alarm.ring();
}

/**
 * Groups the replicas by shard; those in no shard come last.
 * @param {Status} status
 * @returns {Shard[]}
 */
export function shardsOf({ replicas }) {
  const ids = [...new Set(replicas.map((it) => it["shard-id"]))];
  ids.sort((a, b) => byName(a || "z", b || "z"));
  return ids.map((id) => ({ id, replicas: replicas.filter((it) => it["shard-id"] === id) }));
}

/** @param {Status} status */
function recordTraffic({ replicas, "time-ms": ms }) {
  const last = monitor.traffic[monitor.traffic.length - 1];
  // A rate over a few milliseconds is noise.
  if (last && Math.abs(ms - last.ms) < INTERVAL_MS / 2) return;
  monitor.rates.clear();
  for (const { "socket-address": address, requests } of replicas) {
    const before = counters.get(address);
    if (requests === null) continue;
    counters.set(address, { requests, ms });
    if (!before || ms <= before.ms) continue;
    // A counter that has fallen belongs to a restarted node, and began at zero.
    const served = requests < before.requests ? requests : requests - before.requests;
    monitor.rates.set(address, (served * 1000) / (ms - before.ms));
  }
  monitor.traffic = monitor.traffic.filter((it) => it.ms < ms && it.ms >= ms - HISTORY_MS);
  const rate = [...monitor.rates.values()].reduce((sum, it) => sum + it, 0);
  if (monitor.rates.size > 0) monitor.traffic.push({ ms, rate });
}

/** @param {Status} status */
function record(status) {
  const members = new Set(status.replicas.map((it) => it["socket-address"]));
  for (const table of [monitor.reports, counters]) {
    for (const address of table.keys()) if (!members.has(address)) table.delete(address);
  }
  for (const { "socket-address": address, clock } of status.replicas) {
    if (clock) monitor.reports.set(address, { clock, ms: status["time-ms"] });
  }
  status.replicas.sort((a, b) => byName(a["socket-address"], b["socket-address"]));
  recordTraffic(status);
  monitor.status = status;
  listeners.forEach((listener) => listener(status));
}

/** @returns {Promise<Status>} */
function fetchStatus() {
  const timeout = new AbortController();
  setTimeout(() => timeout.abort(), TIMEOUT_MS);
  return fetchRoute("status", "replicas", timeout.signal);
}

/** Polls once, and returns the pause before the next poll. */
async function poll() {
  if (access.needsToken || tabRank() === "hidden") return Infinity;
  const [start, { token }] = [performance.now(), access];
  try {
    const status = await fetchStatus();
    if (token !== access.token) return 0;
    record(status);
    monitor.failure = null;
  } catch (error) {
    if (token !== access.token) return 0;
    monitor.failure = noteFailure(error);
    if (![401, 403].includes(monitor.failure.status)) return 2 * INTERVAL_MS;
    monitor.status = null;
    return Infinity;
  } finally {
    redraw();
  }
  // A frozen member makes each poll hold a connection for seconds, so tabs at the back slow down.
  return INTERVAL_MS + (tabRank() === "front" ? 0 : 3 * (performance.now() - start));
}

export async function runMonitor() {
  onTabRank(refreshStatus);
  onAccess(() => {
    monitor.failure = null;
    refreshStatus();
  });
  for (;;) await alarm.pause(await poll());
}
