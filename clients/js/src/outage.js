// Lets calls fail at once while no node responds.
//
// An outage begins when a call has waited out its deadline, and no node has responded to any call
// meanwhile. It ends with the first response. A call that fails fast looks for that response by a
// probe in the background, and waits only a moment for it.

import { Unavailable } from "./errors.js";
import { now, sleep } from "./time.js";

/** @typedef {import("./peer.js").Peer} Peer */

/** A nearby node answers a probe within this time, so the first call after its return is served. */
const PROBE_WAIT = 0.1;

export class Outage {
  #nodes;
  #silence;
  #respondedAt = -Infinity;
  /** @type {string | null} The error of the call that began the outage. */
  #cause = null;
  /** @type {Set<Peer>} */
  #probed = new Set();

  /** @param {Peer[]} nodes @param {number} silence A probe is abandoned after this silence. */
  constructor(nodes, silence) {
    this.#nodes = nodes;
    this.#silence = silence;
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
    const probes = this.#nodes.filter((it) => !this.#probed.has(it)).map((it) => this.#probe(it));
    const waiting = new AbortController();
    await Promise.race([Promise.any(probes), sleep(PROBE_WAIT, waiting.signal)]).catch(() => {});
    waiting.abort();
    if (!this.hasBegun) return;
    throw new Unavailable(`${asked} was not done: no node has responded since ${this.#cause}`);
  }

  /** @param {Peer} node */
  async #probe(node) {
    this.#probed.add(node);
    const step = this.#silence;
    const limits = { step, deadline: now() + 2 * step, hasAlternative: false };
    try {
      // A proxy may serve only the routes for keys, and refuse this one.
      await node.ask({ method: "GET", path: "/health" }, limits);
      this.end();
    } finally {
      this.#probed.delete(node);
    }
  }
}
