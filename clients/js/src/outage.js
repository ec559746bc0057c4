// Lets calls fail at once while no node responds.
//
// An outage begins when a call has waited out its deadline, and no node has responded to any call
// meanwhile. It ends with the first response. A call that fails fast looks for that response by a
// probe in the background, and waits only a moment for it.

import { Unavailable } from "./errors.js";
import { awaitAtMost } from "./probes.js";
import { now } from "./time.js";

/** @typedef {import("./peer.js").Peer} Peer */
/** @typedef {import("./probes.js").Probes} Probes */

/** A nearby node answers a probe within this time, so the first call after its return is served. */
const PROBE_WAIT = 0.1;

export class Outage {
  #nodes;
  #probes;
  #respondedAt = -Infinity;
  /** @type {string | null} The error of the call that began the outage. */
  #cause = null;

  /** @param {Peer[]} nodes @param {Probes} probes */
  constructor(nodes, probes) {
    this.#nodes = nodes;
    this.#probes = probes;
  }

  get hasBegun() {
    return this.#cause !== null;
  }

  /** Records a response of a node. */
  end() {
    [this.#respondedAt, this.#cause] = [now(), null];
  }

  /**
   * Records that a call which began at this time has reached its deadline.
   * @param {Error} error @param {number} began
   */
  suspect(error, began) {
    if (error instanceof Unavailable && this.#respondedAt < began) this.#cause = error.message;
  }

  /**
   * Throws `Unavailable` unless the outage ends at once.
   * @param {string} asked
   */
  async check(asked) {
    const responded = Promise.any(this.#probes.start(this.#nodes)).then(() => this.end());
    await awaitAtMost(PROBE_WAIT, responded);
    if (!this.hasBegun) return;
    throw new Unavailable(`${asked} was not done: no node has responded since ${this.#cause}`);
  }
}
