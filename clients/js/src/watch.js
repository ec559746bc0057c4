// The iterator that `Session.watch` returns. It decodes events and resumes a stream that has ended.

import { Needed } from "./attempt.js";
import { withoutSuperseded } from "./backlog.js";
import { PAUSE, PAUSE_MAX } from "./cluster.js";
import { CausetError, Unavailable, Unsatisfied } from "./errors.js";
import { decode, memberTexts, parseObject, tokenOf, wellFormed, withContent } from "./json.js";
import { NodeChoice } from "./node-choice.js";
import { REST } from "./probes.js";
import { now, onAbort, sleep } from "./time.js";
import { WatchMetadata } from "./watch-metadata.js";
import { WatchSource } from "./watch-source.js";

/** @typedef {import("../causet.js").WatchEvent} WatchEvent */
/** @typedef {import("./cluster.js").Cluster} Cluster */
/** @typedef {import("./event-stream.js").ServerEvent} ServerEvent */
/** @typedef {import("./peer.js").Peer} Peer */
/** @typedef {import("./watch-source.js").Connection} Connection */

/** A stream that ends sooner counts as a failure of its node, and lengthens the next pause. */
const STEADY_AFTER = 1;

/**
 * Returns null for an unknown type. Throws for a malformed event: skipping it could lose a change.
 * @param {ServerEvent} event @returns {WatchEvent | null}
 */
function decodeEvent({ name: type, id: cursor, data }) {
  if (type !== "reset" && type !== "put" && type !== "delete" && type !== "synced") return null;
  const malformed = () => new CausetError(`the watch received a malformed ${type} event`);
  const members = parseObject(data);
  if (!members || !cursor) throw malformed();
  if (type === "reset") return { type, cursor };
  if (type === "synced") {
    if (!Number.isInteger(members.unreachable)) throw malformed();
    return { type, unreachable: members.unreachable, cursor };
  }
  const [key, texts] = [members.key, memberTexts(data)];
  const [metadata, text] = [texts.get("causal-metadata"), texts.get("value")];
  if (typeof key !== "string" || !metadata?.startsWith("{")) throw malformed();
  const change = { key, version: tokenOf(decode(metadata)), cursor };
  if (type === "delete" || !text) return { type, ...change };
  return withContent({ type: /** @type {"put"} */ (type), ...change }, text);
}

/**
 * Yields the events that a program needs to see. Those before a malformed one come first.
 * @param {ServerEvent[]} received
 */
function* decodeEvents(received) {
  const events = [];
  try {
    for (const event of received) events.push(decodeEvent(event));
  } finally {
    yield* withoutSuperseded(events.flatMap((event) => event ?? []));
  }
}

/**
 * The cursor and the session advance only when an event is handed to the program. Events that were
 * received but not handed over can therefore be dropped with their stream: the next repeats them.
 */
export class Watch {
  #closing = new AbortController();
  #source;
  #metadata;
  #onInterrupt;
  #recover;
  #context;
  #events;
  #cursor;
  /**
   * The cursors of a first listing do not carry the session's metadata. Until that listing is
   * complete, the watch therefore starts again from the metadata instead of resuming.
   * @type {string | Needed}
   */
  #start;
  #pause = PAUSE;

  /**
   * @param {Cluster} cluster @param {Needed} needed
   * @param {import("../causet.js").WatchOptions} options
   * @param {(error: unknown) => boolean} recover True if the watch should go on after an error that
   *   would end it. After an `Unsatisfied`, it then starts again without any dependency.
   */
  constructor(cluster, needed, options, recover = () => false) {
    const { prefix = "", values = true, cursor, signal, onInterrupt } = options;
    this.#source = new WatchSource(cluster, prefix, values, this.#closing.signal);
    this.#metadata = new WatchMetadata(this.#source, needed.context);
    this.#onInterrupt = onInterrupt;
    this.#recover = recover;
    this.#context = needed.context;
    this.#cursor = wellFormed(cursor ?? "", "cursor") || null;
    this.#start = this.#cursor ?? needed;
    this.#events = this.#untilClosed(signal);
  }

  get cursor() {
    return this.#cursor;
  }

  close() {
    this.#closing.abort();
  }

  next() {
    return this.#events.next();
  }

  return() {
    // A generator would put off its return until a pending `next` has an event.
    this.close();
    return this.#events.return();
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /** @param {AbortSignal | undefined} signal @returns {AsyncGenerator<WatchEvent, void>} */
  async *#untilClosed(signal) {
    const unlink = onAbort(signal, () => this.close());
    try {
      yield* this.#follow();
    } catch (error) {
      signal?.throwIfAborted();
      if (!this.#closing.signal.aborted) throw error;
    } finally {
      unlink();
      this.close();
    }
  }

  async *#follow() {
    const choice = new NodeChoice(this.#source);
    let connection = await this.#source.open(this.#start);
    while (true) {
      const received = await connection.stream.read();
      this.#closing.signal.throwIfAborted();
      if (!received) connection = await this.#reconnect(connection);
      const source = connection;
      for (const event of decodeEvents(received ?? [])) {
        const better = event.type === "synced" ? choice.review(source.node, event) : [];
        this.#advance(event);
        yield event;
        this.#closing.signal.throwIfAborted();
        if (better.length > 0) connection = await this.#move(source, better, event.cursor);
        if (connection !== source) break;
      }
    }
  }

  /** @param {WatchEvent} event */
  #advance(event) {
    if ("version" in event) this.#metadata.add(event.version);
    this.#metadata.mergeIfDue();
    this.#cursor = event.cursor;
    if (event.type === "synced" || typeof this.#start === "string") this.#start = event.cursor;
  }

  /**
   * Retries without a deadline, unless the nodes refuse for good or for long.
   * @param {Connection} ended
   */
  async #reconnect({ node, stream, openedAt }) {
    stream.close();
    const isSteady = now() - openedAt >= STEADY_AFTER;
    if (isSteady) this.#pause = PAUSE;
    // A healthy node ends its streams at a reshard, which must not divert the session's calls.
    if (!(isSteady && stream.hasEndedCleanly)) node.restsUntil = now() + REST;
    let cause = new Unavailable(`the stream from ${node.url} has ended`);
    while (true) {
      this.#onInterrupt?.(cause);
      await sleep(this.#pause, this.#closing.signal);
      this.#pause = Math.min(2 * this.#pause, PAUSE_MAX);
      try {
        return await this.#source.open(this.#start, node);
      } catch (error) {
        if (!this.#source.mayPass(error)) {
          if (!this.#recover(error)) throw error;
          if (error instanceof Unsatisfied) this.#start = new Needed([], this.#context);
        }
        cause = /** @type {CausetError} */ (error);
      }
    }
  }

  /**
   * Leaves the working stream only once a better node has opened another.
   * @param {Connection} old @param {Peer[]} nodes @param {string} cursor
   */
  async #move(old, nodes, cursor) {
    const connection = await this.#source.openAt(nodes, cursor);
    if (!connection) return old;
    old.stream.close();
    old.node.restsUntil = now() + REST;
    return connection;
  }
}
