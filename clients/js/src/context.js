// A session's causal context: the metadata tokens that describe what it has seen.
//
// Tokens of the shape that nodes issue today are merged here, by the maximum of each entry, so the
// context grows only with the number of writers. A token of any other shape is kept as it is, until
// a request carries it to a node, whose response then covers it.

import { isObject, parseObject, tokenOf } from "./json.js";

/** @typedef {import("../causet.js").Report} Report */
/** @typedef {import("./answer.js").Answer} Answer */

/**
 * @typedef {object} Clocks A token of the known shape.
 * @property {number} stamp
 * @property {number} base
 * @property {Map<string, number>} entries The key is the JSON of a shard range and a writer.
 */

const KNOWN_MEMBERS = ["stamp", "base", "read", "clocks"];

/**
 * Returns null unless the token has the known shape.
 * @param {string} token @returns {Clocks | null}
 */
export function parseClocks(token) {
  const members = parseObject(token) ?? {};
  const { stamp, base = 0, clocks } = members;
  if (!isObject(clocks) || Object.keys(members).some((it) => !KNOWN_MEMBERS.includes(it))) {
    return null;
  }
  const entries = new Map();
  for (const [range, writers] of Object.entries(clocks)) {
    if (!isObject(writers) || Object.keys(writers).length === 0) return null;
    for (const [writer, last] of Object.entries(writers)) {
      entries.set(JSON.stringify([range, writer]), last);
    }
  }
  const numbers = [stamp, base, ...entries.values()];
  const isValid = numbers.every((it) => Number.isSafeInteger(it) && it >= 0);
  return isValid ? { stamp, base, entries } : null;
}

/** @param {Clocks} clocks */
function tokenOfClocks({ stamp, base, entries }) {
  const clocks = Object.create(null);
  for (const key of [...entries.keys()].sort()) {
    const [range, writer] = JSON.parse(key);
    (clocks[range] ??= Object.create(null))[writer] = entries.get(key);
  }
  return tokenOf(base ? { stamp, base, clocks } : { stamp, clocks });
}

/**
 * Returns the entries of `clocks` that are later than those of `other`.
 * @param {Clocks} clocks @param {Clocks} other
 */
function laterEntries(clocks, other) {
  return [...clocks.entries].filter(([key, last]) => last > (other.entries.get(key) ?? 0));
}

/** @param {Clocks} clocks @param {Clocks} other */
function dominates(clocks, other) {
  const hasEntries = laterEntries(other, clocks).length === 0;
  return hasEntries && other.stamp <= clocks.stamp && other.base <= clocks.base;
}

/**
 * Returns the largest timestamp in the `missing` of a response, or infinity for an unknown shape.
 * @param {unknown} missing
 */
export function newestTimestamp(missing) {
  const entries = parseClocks(JSON.stringify({ stamp: 0, clocks: missing }))?.entries;
  return entries?.size ? Math.max(...entries.values()) : Infinity;
}

export class Context {
  /** @type {{token: string, clocks: Clocks} | null} */
  #known = null;
  /** @type {Set<string>} */
  #opaque = new Set();
  /** @type {Report} */
  report = { missing: null, lost: null, replicas: null, replicasRequested: null, snapshot: null };
  hasWritten = false;
  /** Some call was served without a write that the session depends on. */
  hasWaived = false;
  /** The session has stopped waiting for missing writes up to this timestamp. */
  waivedUntil = 0;

  get tokens() {
    return this.#known ? [...this.#opaque, this.#known.token] : [...this.#opaque];
  }

  /** @param {string} token */
  add(token) {
    const [clocks, old] = [parseClocks(token), this.#known?.clocks];
    if (!clocks) {
      this.#opaque.add(token);
    } else if (!old || dominates(clocks, old)) {
      this.#known = { token, clocks };
    } else {
      const entries = new Map([...clocks.entries, ...laterEntries(old, clocks)]);
      const [stamp, base] = [Math.max(old.stamp, clocks.stamp), Math.max(old.base, clocks.base)];
      this.#set({ stamp, base, entries });
    }
  }

  /**
   * Records a response, which covers the tokens that its request is proven to have carried.
   * @param {Answer} answer @param {string[]} covered
   */
  learn({ token, members }, covered) {
    for (const old of covered) this.#remove(old);
    this.add(token);
    const { missing = null, lost = this.report.lost, replicas = null, snapshot = null } = members;
    const replicasRequested = members["replicas-requested"] ?? null;
    this.report = { missing, lost, replicas, replicasRequested, snapshot };
    if (missing === null) return;
    this.hasWaived = true;
    this.waivedUntil = Math.max(this.waivedUntil, this.#known?.clocks.stamp ?? 0);
  }

  /**
   * Makes the report that of a call whose `earlier` request may have reached fewer replicas.
   * @param {Report} earlier
   */
  reportFewestReplicas({ replicas, replicasRequested }) {
    if (replicas === null || replicas >= (this.report.replicas ?? Infinity)) return;
    this.report = { ...this.report, replicas, replicasRequested };
  }

  /** @param {string} token */
  #remove(token) {
    this.#opaque.delete(token);
    if (this.#known?.token === token) this.#known = null;
    const covered = this.#known && parseClocks(token);
    if (!this.#known || !covered) return;
    // The response may have dropped these entries, because they are stable or lost.
    const { clocks } = this.#known;
    this.#set({ ...clocks, entries: new Map(laterEntries(clocks, covered)) });
  }

  /** @param {Clocks} clocks */
  #set(clocks) {
    this.#known = { token: tokenOfClocks(clocks), clocks };
  }
}
