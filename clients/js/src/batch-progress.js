// Decides which writes of a batch are sent again, after a shard has not served them.
//
// A node never repeats a write whose owner has fallen silent, because only the client knows whether
// that is safe. In the next request, the node avoids that owner.

import { LEVEL_BLOCKED, OWNERS_OUTDATED } from "./answer.js";
import { PAUSE, PAUSE_MAX } from "./cluster.js";
import { Incomplete } from "./errors.js";
import { mayCountTwice } from "./patch.js";

/** @typedef {import("../causet.js").WriteResult} WriteResult */

/** No repetition starts this close to the deadline. It would only leave more writes in doubt. */
const REPETITION_MARGIN = 0.5;

/**
 * True for a failure that may pass by itself.
 * @param {WriteResult | undefined} result
 */
function isPassing(result) {
  return result?.status === 503 && ![LEVEL_BLOCKED, OWNERS_OUTDATED].includes(result.error ?? "");
}

/** @param {WriteResult | undefined} result */
function hasSucceeded(result) {
  return result?.error === null;
}

/** The latest result of each write of one batch. */
export class BatchProgress {
  #writes;
  #isOrdered;
  /** @type {(WriteResult | undefined)[]} A write that was not attempted has none. */
  #results;
  /** It is infinite once a whole request has failed. */
  #pause = PAUSE;

  /** @param {import("../causet.js").Write[]} writes @param {boolean} isOrdered */
  constructor(writes, isOrdered) {
    this.#writes = writes;
    this.#isOrdered = isOrdered;
    this.#results = writes.map(() => undefined);
  }

  /**
   * Records the response to the writes with these indexes.
   * @param {number[]} indexes @param {WriteResult[]} results
   */
  record(indexes, results) {
    for (const [at, result] of results.slice(0, indexes.length).entries()) {
      const staysInDoubt = result.error && this.#isInDoubt(indexes[at]);
      this.#results[indexes[at]] = staysInDoubt ? { ...result, happened: "maybe" } : result;
    }
  }

  /**
   * Records that no node has served a repetition, which ends the batch.
   * @param {number[]} indexes @param {{happened: string, message: string}} error
   */
  abandon(indexes, { happened, message: error }) {
    this.#pause = Infinity;
    const blank = { version: null, value: null, detail: null, ttl: null };
    for (const at of happened === "no" ? [] : indexes) {
      const { key } = this.#writes[at];
      this.#results[at] = { key, status: 503, error, happened: "maybe", ...blank };
    }
  }

  /**
   * Returns the indexes of the writes to send again, and the pause before that.
   * @param {number} left The time until the deadline.
   */
  nextRound(left) {
    const [pause, all] = [this.#pause, [...this.#writes.keys()]];
    let pending = all.filter((at) => isPassing(this.#results[at]));
    if (pending.length === 0 || pause + REPETITION_MARGIN >= left) return null;
    this.#pause = Math.min(2 * pause, PAUSE_MAX);
    if (this.#isOrdered) {
      if (!this.#results.slice(0, pending[0]).every(hasSucceeded)) return null;
      pending = all.slice(pending[0]);
    }
    return pending.every((at) => this.#isSafe(at)) ? { pending, pause } : null;
  }

  /** Returns the results, or throws `Incomplete`. */
  finish() {
    const results = this.#results.flatMap((it) => it ?? []);
    if (!this.#results.every(hasSucceeded)) throw new Incomplete(results);
    return results;
  }

  /** @param {number} at */
  #isSafe(at) {
    const write = this.#writes[at];
    return !this.#isInDoubt(at) || (write.ifUnchanged === undefined && !mayCountTwice(write));
  }

  /** @param {number} at */
  #isInDoubt(at) {
    return this.#results[at]?.happened === "maybe";
  }
}
