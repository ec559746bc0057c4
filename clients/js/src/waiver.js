// Decides when a call that prefers availability skips a missing write.
//
// The call first tries every node, and waits for the session's `waitForMissing`. A session pays
// that wait once: after a waiver, it does not wait again for any write that it had seen by then.
// The time for which the writer has been down counts towards the wait.

import { now } from "./time.js";

/** @typedef {import("./context.js").Context} Context */
/** @typedef {import("./failures.js").Failures} Failures */
/** @typedef {import("./peer.js").Peer} Peer */

/** A node holds a request that asks it to wait for this long. */
const NODE_WAIT = 1;

/** The state of one call. */
export class Waiver {
  #context;
  #wait;
  #waitEnds;
  #hasAsked = false;

  /** @param {Context} context @param {number} wait */
  constructor(context, wait) {
    this.#context = context;
    this.#wait = wait;
    this.#waitEnds = now() + wait;
  }

  /**
   * Returns the `missing` of the next attempt's limits.
   * @param {Failures} failures @param {Peer[]} silent The nodes that have lately not responded.
   * @returns {"refuse" | "waive" | undefined}
   */
  wish(failures, silent) {
    const left = this.#waitLeft(failures);
    // Only a refusal tells whether the session has waited for the write before.
    if (left >= NODE_WAIT && failures.newestMissing !== null) return undefined;
    if (left > 0 || !failures.hasTriedAllBut(silent)) return "refuse";
    this.#hasAsked = true;
    return "waive";
  }

  /**
   * Returns the time until the first request for a waiver, which no pause may delay.
   * @param {Failures} failures
   */
  dueIn(failures) {
    return failures.newestMissing === null || this.#hasAsked ? Infinity : this.#waitLeft(failures);
  }

  /** @param {Failures} failures */
  #waitLeft({ newestMissing, downtime }) {
    const isKnown = newestMissing !== null && newestMissing <= this.#context.waivedUntil;
    return isKnown ? 0 : Math.max(0, Math.min(this.#waitEnds - now(), this.#wait - downtime));
  }
}
