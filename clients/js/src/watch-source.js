// The requests that a watch sends to the cluster.

import { Attempt } from "./attempt.js";
import { Failure, Rejected } from "./attempt-errors.js";
import { SILENCE } from "./cluster.js";
import { CausetError, Denied, Refused, Unsatisfied } from "./errors.js";
import { parseObject, wellFormed } from "./json.js";
import { now } from "./time.js";

/** @typedef {import("./attempt.js").Needed} Needed */
/** @typedef {import("./cluster.js").Cluster} Cluster */
/** @typedef {import("./event-stream.js").EventStream} EventStream */
/** @typedef {import("./event-stream.js").ServerEvent} ServerEvent */
/** @typedef {import("./patience.js").Limits} Limits */
/** @typedef {import("./peer.js").Message} Message */
/** @typedef {import("./peer.js").Peer} Peer */
/** @typedef {import("./route.js").Route} Route */

/** @typedef {{node: Peer, stream: EventStream, openedAt: number}} Connection */

/**
 * A watch that has run reports a refusal only once it has lasted this long. A write may still be on
 * its way, and a script may be rewriting the nodes' tokens file.
 */
const REFUSAL = 10;

/** The requests of one watch. They open its streams, survey other nodes and merge its metadata. */
export class WatchSource {
  #cluster;
  #signal;
  #watch;
  #shortList;
  #hasOpened = false;
  /** The times of the first such refusals since a stream last opened. */
  #since = { unsatisfied: Infinity, denied: Infinity };
  /** @type {Unsatisfied | undefined} The error that ended the last call because it had lasted. */
  #stuck;

  /**
   * @param {Cluster} cluster @param {string} prefix @param {boolean} values
   * @param {AbortSignal} signal Ends all requests and streams.
   */
  constructor(cluster, prefix, values, signal) {
    const query = `prefix=${encodeURIComponent(wellFormed(prefix, "prefix"))}`;
    this.#cluster = cluster;
    this.#signal = signal;
    this.#watch = { method: "GET", path: `/watch?${query}&values=${Boolean(values)}` };
    // This is the cheapest read that the grant of the watch allows. Its response merges metadata.
    this.#shortList = { method: "GET", path: `/kvs?${query}&limit=1` };
  }

  /**
   * Opens a stream from a cursor or from the session's metadata, and fails like any other call.
   * @param {string | Needed} start @param {Peer} [last]
   */
  async open(start, last) {
    /** @param {Peer} node @param {Route} route @param {Limits} limits */
    const attempt = async (node, route, limits) => {
      if (typeof start === "string") return this.#request(node, this.#resumption(start), limits);
      // The list reduces the metadata to one token, and proves that the header arrives.
      if (start.tokens.size > 0) await new Attempt(node, route, limits, start).run(this.#shortList);
      const tokens = [...start.tokens];
      if (route.fitting(tokens) < tokens.length) throw route.obstacle("GET");
      return this.#request(node, { ...this.#watch, metadata: tokens.join() }, limits);
    };
    /** @type {typeof attempt} */
    const checked = (node, route, limits) =>
      attempt(node, route, limits).catch((error) => Promise.reject(this.#ifStuck(node, error)));
    const options = { signal: this.#signal, last };
    const connection = await this.#cluster.run(this.#watch, checked, options);
    [this.#hasOpened, this.#since] = [true, { unsatisfied: Infinity, denied: Infinity }];
    return connection;
  }

  /**
   * True if a watch that has run should try again after this error of `open`.
   * @param {unknown} error @returns {error is CausetError}
   */
  mayPass(error) {
    if (error instanceof Denied) {
      this.#since.denied = Math.min(this.#since.denied, now());
      return now() - this.#since.denied < Math.min(REFUSAL, this.#cluster.deadline);
    }
    if (error instanceof Refused) return error.status === 429 || error.isForeign;
    return error instanceof CausetError && error !== this.#stuck;
  }

  /**
   * Replaces an attempt's error by one that ends the call, if the nodes have long lacked a write.
   * @param {Peer} node @param {unknown} error
   */
  #ifStuck(node, error) {
    if (!(this.#hasOpened && error instanceof Failure && error.answer?.isUnsatisfied)) return error;
    this.#since.unsatisfied = Math.min(this.#since.unsatisfied, now());
    if (now() - this.#since.unsatisfied < REFUSAL) return error;
    const message = `the watch cannot resume: ${node.url}: ${error.message}`;
    return (this.#stuck = new Unsatisfied(message, { status: 503, detail: error.answer.detail }));
  }

  /**
   * Tries each of the nodes once. Returns null if all refuse, for any reason.
   * @param {Peer[]} nodes @param {string} cursor
   */
  async openAt(nodes, cursor) {
    for (const node of nodes) {
      if (this.#signal.aborted) break;
      // The watch has a working stream meanwhile, so a distant node can be given more time.
      const deadline = now() + this.#cluster.deadline;
      const limits = { step: 2 * SILENCE, deadline, hasAlternative: false, signal: this.#signal };
      const opened = await this.#request(node, this.#resumption(cursor), limits).catch(() => null);
      if (opened) return opened;
    }
    return null;
  }

  /**
   * Returns the `unreachable` count of the other nodes that accept the cursor, up to the first 0.
   *
   * Their events are discarded. A write that only an isolated node has would otherwise enter the
   * cursor and the session, and tie both to that node.
   * @param {Peer} current @param {string} cursor
   */
  async survey(current, cursor) {
    /** @type {Map<Peer, number>} */
    const counts = new Map();
    for (const node of this.#cluster.inOrder().filter((other) => other !== current)) {
      const connection = await this.openAt([node], cursor);
      const count = connection && (await firstCount(connection.stream));
      if (count !== null) counts.set(node, count);
      if (count === 0) break;
    }
    return counts;
  }

  /**
   * Has a node replace tokens by one. After a failure they all remain.
   * @param {Needed} needed
   */
  async merge(needed) {
    await this.#cluster.ask(this.#shortList, needed, { signal: this.#signal }).catch(() => null);
  }

  /** @param {string} cursor */
  #resumption(cursor) {
    return { method: "GET", path: `${this.#watch.path}&cursor=${encodeURIComponent(cursor)}` };
  }

  /** @param {Peer} node @param {Message} message @param {Limits} limits */
  async #request(node, message, limits) {
    const answer = await node.ask({ ...message, isStream: true }, limits);
    if (!answer.stream) throw new Rejected(answer);
    return { node, stream: answer.stream, openedAt: now() };
  }
}

/**
 * Returns the count of the first `synced`, and closes the stream.
 * @param {EventStream} stream
 */
async function firstCount(stream) {
  let [events, event] = [await stream.read(), /** @type {ServerEvent | undefined} */ (undefined)];
  while (events && !(event = events.find(({ name }) => name === "synced"))) {
    events = await stream.read();
  }
  stream.close();
  const count = event && parseObject(event.data)?.unreachable;
  return typeof count === "number" ? count : null;
}
