// Polls `GET redis` while its view is shown, and derives rates and latencies from the totals.

import { access, fetchRoute, noteFailure } from "./access.js";
import { sleep } from "./alarm.js";
import { redraw } from "./dom.js";
import { Queues } from "./queues.js";
import { route } from "./route.js";
import { tabRank } from "./tabs.js";

/**
 * @typedef {{calls: number, seconds: number, buckets: Array<[number, number]>,
 *   errors: Record<string, number>}} Totals
 * @typedef {{id: number, "time-ms": number, microseconds: number, command: string,
 *   scripts: string[], keys: string[], "further-commands": number, client: string,
 *   "client-name": string}} SlowEntry
 * @typedef {{id: number, address: string, name: string, user: string, database: number,
 *   command: string, "age-ms": number, "idle-ms": number, subscriptions: number,
 *   blocked: boolean}} Client
 * @typedef {{"uptime-ms": number, commands: Record<string, Totals>, hits: number, misses: number,
 *   "slow-ms": number, slow: SlowEntry[], connected: number, blocked: number, clients: Client[],
 *   "queue-prefixes": string[]}} Report
 * @typedef {{name: string, calls: number, rate: number | null, mean: number | null,
 *   tail: number | null}} CommandFigures
 */

const INTERVAL_MS = 1000;
const QUEUES_INTERVAL_MS = 2000;
/** Rates and latencies cover up to this time. */
const WINDOW_MS = 10000;
const TAIL = 0.99;

/** @type {Totals} */
const UNUSED = { calls: 0, seconds: 0, buckets: [], errors: {} };

class Activity {
  /**
   * The reports of the window, the latest last. Null if the node has no Redis port.
   * @type {Report[] | null}
   */
  reports = [];
  /** @type {import("./access.js").Failure | null} */
  failure = null;
  queues = new Queues();
  controller = new AbortController();

  /** @param {string} token */
  constructor(token) {
    this.token = token;
  }

  get latest() {
    return this.reports?.at(-1) ?? null;
  }

  async run() {
    const { signal } = this.controller;
    let followsQueues = false;
    while (!signal.aborted && this.reports && this.failure?.status !== 403) {
      try {
        this.#add((await fetchRoute("redis", "node", signal)).redis);
        this.failure = null;
      } catch (error) {
        if (!signal.aborted) this.failure = noteFailure(error);
      }
      if (this.latest && !followsQueues) {
        followsQueues = true;
        this.#followQueues(this.latest["queue-prefixes"], signal);
      }
      redraw();
      await sleep(INTERVAL_MS);
    }
  }

  /** @param {string[]} prefixes @param {AbortSignal} signal */
  async #followQueues(prefixes, signal) {
    while (!signal.aborted) {
      // The lengths keep their last values while a shard or the node is out of reach.
      await this.queues.update(prefixes, signal).then(redraw, () => {});
      await sleep(QUEUES_INTERVAL_MS);
    }
  }

  /** @param {Report | null} report */
  #add(report) {
    const now = report?.["uptime-ms"] ?? 0;
    // A report with a greater uptime stems from before a restart.
    const recent = this.reports?.filter(({ "uptime-ms": it }) => it < now && it >= now - WINDOW_MS);
    this.reports = report && [...(recent ?? []), report];
  }

  /**
   * Returns the commands, the busiest first. One without a recent call has the latencies of all
   * its calls.
   * @returns {CommandFigures[]}
   */
  commands() {
    const [first, last] = [this.reports?.[0], this.latest];
    if (!first || !last) return [];
    const seconds = (last["uptime-ms"] - first["uptime-ms"]) / 1000;
    const used = Object.entries(last.commands).filter(([, it]) => it.calls > 0);
    const figures = used.map(([name, totals]) => {
      const before = first.commands[name] ?? UNUSED;
      const recent = totals.calls - before.calls;
      const rate = seconds > 0 ? recent / seconds : null;
      const start = recent > 0 ? before : UNUSED;
      return { name, calls: totals.calls, rate, ...latencies(totals, start) };
    });
    return figures.sort((a, b) => (b.rate ?? 0) - (a.rate ?? 0) || b.calls - a.calls);
  }
}

/**
 * Returns the mean of the calls between two totals, and a bound on all but their slowest hundredth.
 * @param {Totals} now @param {Totals} before
 */
function latencies(now, before) {
  const calls = now.calls - before.calls;
  const bucket = now.buckets.find(([, count], index) =>
    count - (before.buckets[index]?.[1] ?? 0) >= TAIL * calls);
  return { mean: (now.seconds - before.seconds) / calls, tail: bucket?.[0] ?? null };
}

/** @type {{activity: Activity | null}} */
export const redis = { activity: null };

/** Starts and stops the polls, to suit the route, the token and the tab. */
export function followRedis() {
  const isShown = route().view === "redis" && !access.needsToken && tabRank() !== "hidden";
  if (isShown && redis.activity?.token === access.token) return;
  redis.activity?.controller.abort();
  redis.activity = isShown ? new Activity(access.token) : null;
  redis.activity?.run();
}
