// Writes a short-lived key in each shard, so that the user can watch the clocks move.

import { access, noteFailure } from "./access.js";
import { redraw } from "./dom.js";
import { refreshStatus } from "./monitor.js";

/** @typedef {import("./clocks.js").Clocks} Clocks */

export const DEMO_PREFIX = "causet-console/demo-";
export const DEMO_TTL_S = 60;
/** A key's shard follows from a hash, so keys are tried until each shard has one. */
const TRIES_PER_SHARD = 8;

export const experiment = { isBusy: false, wrote: 0, failure: "" };

/**
 * The number of a demo key in each shard range.
 * @type {Map<string, number>}
 */
const numbers = new Map();

/** Returns the vector clock in the session's metadata (protocol §2). */
export function browserClocks() {
  /** @type {Clocks} */
  const merged = {};
  // Overlapping calls leave several values, until the next response merges them.
  for (const { clocks = {} } of /** @type {Array<{clocks?: Clocks}>} */ (access.session.metadata)) {
    for (const [range, writers] of Object.entries(clocks)) {
      const clock = (merged[range] ??= {});
      for (const [writer, timestamp] of Object.entries(writers)) {
        clock[writer] = Math.max(clock[writer] ?? 0, timestamp);
      }
    }
  }
  return merged;
}

/**
 * Writes one key, and returns its shard range: the range with the latest timestamp.
 * @param {number} number
 */
async function write(number) {
  await access.session.put(DEMO_PREFIX + number, new Date().toISOString(), { ttl: DEMO_TTL_S });
  experiment.wrote += 1;
  redraw();
  const latest = Object.entries(browserClocks())
    .map(([range, writers]) => ({ range, timestamp: Math.max(...Object.values(writers)) }))
    .sort((a, b) => b.timestamp - a.timestamp);
  return latest.length > 0 ? latest[0].range : "";
}

/** @param {number} shardCount */
async function writeEverywhere(shardCount) {
  const candidates = new Set([...numbers.values(), ...Array(TRIES_PER_SHARD * shardCount).keys()]);
  const reached = new Map();
  for (const number of candidates) {
    reached.set(await write(number), number);
    if (reached.size >= shardCount) break;
  }
  numbers.clear();
  reached.forEach((number, range) => numbers.set(range, number));
}

/** @param {number} shardCount */
export async function runExperiment(shardCount) {
  if (experiment.isBusy) return;
  Object.assign(experiment, { isBusy: true, wrote: 0, failure: "" });
  redraw();
  const failure = await writeEverywhere(shardCount).then(() => "", (it) => noteFailure(it).text);
  Object.assign(experiment, { isBusy: false, failure });
  refreshStatus();
  redraw();
}
