// Skips the states that a slow program need not see, among the events that have already arrived.
//
// Only the last event of each key remains, at its own place, so every cursor still describes what
// was delivered. A `synced` that followed a skipped event would claim a state that the program
// lacks, so it moves to the end. Nothing moves across a `reset`.

/** @typedef {import("../causet.js").WatchEvent} WatchEvent */

/** @param {WatchEvent[]} events */
export function withoutSuperseded(events) {
  /** @type {WatchEvent[][]} */
  const runs = [[]];
  for (const event of events) {
    if (event.type === "reset") runs.push([]);
    runs[runs.length - 1].push(event);
  }
  return runs.flatMap(thinned);
}

/** @param {WatchEvent[]} run */
function thinned(run) {
  const last = new Map(run.map((event, at) => ["key" in event && event.key, at]));
  /** @type {WatchEvent[]} */
  const kept = [];
  // The place of the last event that stands for one that was skipped so far.
  let owedUntil = -1;
  let postponed = null;
  for (const [at, event] of run.entries()) {
    const latest = "key" in event ? (last.get(event.key) ?? at) : at;
    if (latest > at) {
      owedUntil = Math.max(owedUntil, latest);
    } else if (event.type === "synced" && owedUntil > at) {
      postponed = event;
    } else {
      if (event.type === "synced") postponed = null;
      kept.push(event);
    }
  }
  return postponed ? [...kept, { ...postponed, cursor: run[run.length - 1].cursor }] : kept;
}
