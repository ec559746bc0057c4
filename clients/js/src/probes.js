// Finds out in the background whether nodes respond, so that no call has to wait for a frozen one.

import { now, sleep } from "./time.js";

/** @typedef {import("./peer.js").Peer} Peer */

/** A node that has failed is tried last for this long. A silent one is then probed. */
export const REST = 30;
/** A node of another region answers a probe within this time, also on a new connection. */
const SCREEN_WAIT = 0.5;

export class Probes {
  #silence;
  /** @type {Map<Peer, Promise<void>>} */
  #pending = new Map();

  /** @param {number} silence A probe is abandoned after this silence. */
  constructor(silence) {
    this.#silence = silence;
  }

  /**
   * Probes the nodes that have no probe yet. Each promise is fulfilled if its node responds.
   * @param {Peer[]} nodes
   */
  start(nodes) {
    const probe = (/** @type {Peer} */ node) => {
      const result = this.#probe(node);
      this.#pending.set(node, result);
      result.catch(() => {}).then(() => this.#pending.delete(node));
      return result;
    };
    return nodes.filter((node) => !this.#pending.has(node)).map(probe);
  }

  /**
   * Probes the silent nodes whose rest is over. They go on resting until they respond.
   * @param {Peer[]} nodes
   */
  revisit(nodes) {
    const due = nodes.filter((node) => node.isSilent && node.restsUntil <= now());
    for (const node of due) node.restsUntil = now() + REST;
    this.start(due);
  }

  /**
   * Marks as silent the nodes that have not responded lately, and do not respond in a moment.
   * @param {Peer[]} nodes
   */
  async screen(nodes) {
    const unproven = nodes.filter((node) => !node.isSilent && !node.hasRespondedLately);
    if (unproven.length === 0) return;
    this.start(unproven);
    await awaitAtMost(SCREEN_WAIT, Promise.allSettled(unproven.map((it) => this.#pending.get(it))));
    for (const node of unproven.filter((it) => !it.hasRespondedLately)) {
      [node.restsUntil, node.isSilent] = [now() + REST, true];
    }
  }

  /** @param {Peer} node */
  async #probe(node) {
    const step = this.#silence;
    const limits = { step, deadline: now() + 2 * step, hasAlternative: false };
    // A proxy may serve only the routes for keys, and refuse this one.
    await node.ask({ method: "GET", path: "/health" }, limits);
    if (node.isSilent) [node.restsUntil, node.isSilent] = [0, false];
  }
}

/** @param {number} seconds @param {Promise<unknown>} promise Its outcome is ignored. */
export async function awaitAtMost(seconds, promise) {
  const waiting = new AbortController();
  await Promise.race([promise, sleep(seconds, waiting.signal)]).catch(() => {});
  waiting.abort();
}
