// Failover: one call at all nodes, in order of their health, until the deadline.

import { TokenSource } from "./access-tokens.js";
import { Attempt } from "./attempt.js";
import { Failure, Rejected } from "./attempt-errors.js";
import { Failures } from "./failures.js";
import { Outage } from "./outage.js";
import { Peer } from "./peer.js";
import { Probes, REST } from "./probes.js";
import { Route } from "./route.js";
import { now, sleep } from "./time.js";
import { Transport } from "./transport.js";

/** @typedef {import("./attempt.js").Needed} Needed */
/** @typedef {import("./attempt.js").Operation} Operation */
/** @typedef {import("./patience.js").Limits} Limits */

/** An attempt is abandoned after this silence. It doubles whenever all nodes have timed out. */
export const SILENCE = 2;
/** No retry starts this close to the deadline: it would only leave a write in doubt. */
const RETRY_MARGIN = 0.05;
/** The margin for asking a node again with a write that must not be applied twice. */
const ONCE_MARGIN = 0.5;
/** The pause before all nodes are tried again. It doubles each time. */
export const PAUSE = 0.05;
export const PAUSE_MAX = 1;
/** An address without a scheme that names this machine. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\]):\d+(\/|$)/i;

/**
 * Returns the URL of a node, without a final slash.
 * @param {string | URL} address @param {boolean} needsScheme @param {boolean} hasToken
 */
function baseUrl(address, needsScheme, hasToken) {
  const text = String(address).trim();
  if (/^[^/]*(\/\/[^/]*)?@|causet_\w{32}/.test(text)) {
    throw new TypeError("a node's address has a user name or a token; give the token separately");
  }
  // A forgotten scheme must not mean plaintext.
  const scheme = hasToken && !LOOPBACK.test(text) ? "https" : "http";
  const url = /^[^/]+:\d+(\/|$)/.test(text) ? `${scheme}://${text}` : text;
  if (needsScheme && url !== text && scheme === "http") {
    throw new TypeError(`a CA file was given, but ${text} has no scheme; write https://${text}`);
  }
  try {
    if (/^https?:\/\/[^/?#][^?#]*$/i.test(url)) return new URL(url).href.replace(/\/+$/, "");
  } catch {
    // The error below says more than that of `URL`.
  }
  const expected = "HOST:PORT, or an http or https URL without a query";
  throw new TypeError(`a node is ${expected}, not ${JSON.stringify(text)}`);
}

/** @param {unknown} error */
function isFromNode(error) {
  const answer = error instanceof Failure || error instanceof Rejected ? error.answer : null;
  return answer?.isForeign === false;
}

/** Asks one node after another until one serves the call. */
export class Cluster {
  #nodes;
  #transport;
  #outage;
  #probes = new Probes(SILENCE);

  /**
   * @param {Iterable<string | URL>} addresses
   * @param {import("../causet.js").SessionOptions} options
   */
  constructor(addresses, options) {
    const { token, deadline = 10, caFile } = options;
    const tokens = new TokenSource(token);
    const urls = new Set(
      Array.from(addresses, (address) => baseUrl(address, Boolean(caFile), Boolean(token))),
    );
    this.#transport = new Transport(options, [...urls].some((url) => url.startsWith("https:")));
    this.#nodes = Array.from(urls, (url) => new Peer(url, tokens, this.#transport));
    this.#outage = new Outage(this.#nodes, this.#probes);
    this.deadline = deadline;
    if (urls.size === 0) throw new TypeError("a session needs at least one node");
    if (typeof deadline !== "number" || !(deadline > 0)) {
      throw new RangeError(`deadline is a number of seconds above 0, not ${deadline}`);
    }
  }

  /**
   * @param {Operation} operation @param {Needed} needed
   * @param {{signal?: AbortSignal, began?: number, failsFast?: boolean}} options
   */
  ask(operation, needed, options) {
    return this.run(
      operation,
      (node, route, limits) => new Attempt(node, route, limits, needed).run(operation),
      options,
    );
  }

  /**
   * Returns the result of the first attempt that succeeds.
   * @template T
   * @param {Operation} operation
   * @param {(node: Peer, route: Route, limits: Limits) => Promise<T>} attempt
   * @param {{signal?: AbortSignal, last?: Peer, began?: number, failsFast?: boolean}} options
   *   `last` follows the other healthy nodes. The deadline counts from `began`.
   */
  async run(operation, attempt, { signal, last, began = now(), failsFast }) {
    signal?.throwIfAborted();
    if (failsFast && this.#outage.hasBegun) {
      await this.#outage.check(`${operation.method} ${operation.path}`);
    }
    const deadline = began + this.deadline;
    const lastStart = deadline - Math.min(RETRY_MARGIN, this.deadline / 2);
    const againMargin = operation.once ? Math.min(ONCE_MARGIN, this.deadline / 4) : 0;
    const ends = { first: lastStart, again: Math.min(lastStart, deadline - againMargin) };
    const failures = new Failures(operation, this.#nodes);
    const routes = this.#nodes.map(() => new Route(this.#transport));
    const dueIn = () => operation.waiver?.dueIn(failures) ?? Infinity;
    for await (const node of this.#turns(ends, { signal, last, dueIn })) {
      const silent = this.#nodes.filter((it) => it.isSilent);
      if (!failures.mayTry(node, silent)) continue;
      const step = SILENCE * 2 ** Math.min(Math.floor(failures.timeouts / this.#nodes.length), 8);
      /** @type {Limits} */
      const limits = { step, deadline, hasAlternative: failures.hasUntriedBesides(node), signal };
      limits.missing = operation.waiver?.wish(failures, silent);
      try {
        const result = await attempt(node, routes[this.#nodes.indexOf(node)], limits);
        [node.restsUntil, node.isSilent] = [0, false];
        this.#outage.end();
        // A denial counts only now: a request that all nodes deny must not change their order.
        for (const denier of failures.denials.keys()) denier.restsUntil = now() + REST;
        return result;
      } catch (error) {
        signal?.throwIfAborted();
        if (isFromNode(error)) this.#outage.end();
        node.isSilent = error instanceof Failure && !error.answer;
        if (error instanceof Failure) {
          failures.record(node, error, now() >= deadline - RETRY_MARGIN);
        } else {
          // A node that refuses the request itself has not failed.
          node.restsUntil = 0;
          failures.exclude(node, error);
        }
      }
      if (!failures.denials.has(node)) node.restsUntil = now() + REST;
      if (failures.isFinal) throw failures.error();
      // The member that is down may be one of the other nodes.
      if (failsFast && failures.downtime > 0) await this.#probes.screen(this.#nodes);
    }
    const error = failures.error();
    this.#outage.suspect(error, began);
    throw error;
  }

  /**
   * Returns the nodes in the user's order, with those that have failed lately at the end.
   * @param {Peer} [last]
   */
  inOrder(last) {
    const time = now();
    const rank = (/** @type {Peer} */ node) => Math.max(node.restsUntil, time);
    const byRank = (/** @type {Peer} */ a, /** @type {Peer} */ b) =>
      rank(a) - rank(b) || Number(a === last) - Number(b === last);
    return [...this.#nodes].sort(byRank);
  }

  /**
   * Yields all nodes, again and again, until the time is over. At first, silent ones come last.
   * @param {{first: number, again: number}} ends The ends of the first round and of later ones.
   * @param {{signal?: AbortSignal, last?: Peer, dueIn: () => number}} options `dueIn` caps pauses.
   */
  async *#turns(ends, { signal, last, dueIn }) {
    let end = ends.first;
    for (let pause = PAUSE; ; pause = Math.min(2 * pause, PAUSE_MAX)) {
      this.#probes.revisit(this.#nodes);
      const order = this.inOrder(last);
      if (pause === PAUSE) order.sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
      for (const node of order) {
        if (now() >= end) return;
        yield node;
      }
      end = ends.again;
      const [wait, left] = [Math.min(pause, dueIn()), end - now()];
      await sleep(Math.min(wait, left), signal);
      // The clock must not decide this, because a timer may fire early.
      if (wait >= left) return;
    }
  }
}
