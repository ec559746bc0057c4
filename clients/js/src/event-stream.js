// Reads and parses server-sent events, the format of a watch's response.

import { now, sleep } from "./time.js";

/** @typedef {import("./patience.js").Patience} Patience */

/** A program that spends this long on the events of one read may have fallen behind. */
const BEHIND_AFTER = 0.005;
/** One read takes no more of the bytes that have arrived. */
const BATCH_MAX_BYTES = 4 << 20;

/** @param {Response} response */
export function isEventStream({ status, headers }) {
  return status === 200 && /^text\/event-stream\b/i.test(headers.get("Content-Type") ?? "");
}

/** @typedef {{name: string, id: string, data: string}} ServerEvent */

/** The server-sent events of one open response. An event that is cut off is never returned. */
export class EventStream {
  #reader;
  #patience;
  #silence;
  #decoder = new TextDecoder();
  #partialLine = "";
  #followsCr = false;
  #name = "";
  #id = "";
  /** @type {string[]} */
  #data = [];
  /** @type {Promise<Uint8Array | undefined> | undefined} The next chunk, once it is asked for. */
  #pending;
  #returnedAt = Infinity;
  /** True once the node has ended the stream in good order. */
  hasEndedCleanly = false;

  /** @param {ReadableStream<Uint8Array>} body @param {Patience} patience @param {number} silence */
  constructor(body, patience, silence) {
    this.#reader = body.getReader();
    this.#patience = patience;
    this.#silence = silence;
  }

  /**
   * Waits for more bytes, and returns the events that they complete. A program that is behind gets
   * all events that have arrived. Returns null if the stream has ended, broken or fallen silent.
   */
  async read() {
    const isBehind = now() - this.#returnedAt > BEHIND_AFTER;
    // The time that the program spends between two reads is not the node's silence.
    this.#patience.restart(this.#silence);
    let [chunk, text, bytes] = [await this.#nextChunk(), "", 0];
    this.#patience.pause();
    if (!chunk) return null;
    while (chunk) {
      this.#pending = undefined;
      text += this.#decoder.decode(chunk, { stream: true });
      bytes += chunk.length;
      chunk = isBehind && bytes < BATCH_MAX_BYTES ? await this.#arrivedChunk() : undefined;
    }
    this.#returnedAt = now();
    return this.#parse(text);
  }

  close() {
    this.#patience.cutOff();
  }

  /** Returns the same chunk until it is taken, and none at the end of the stream. */
  #nextChunk() {
    const taken = (/** @type {ReadableStreamReadResult<Uint8Array>} */ { done, value }) => {
      this.hasEndedCleanly = done;
      return value;
    };
    return (this.#pending ??= this.#reader.read().then(taken, () => undefined));
  }

  /** Gives the runtime one turn of its event loop to deliver bytes that it already has. */
  #arrivedChunk() {
    return Promise.race([this.#nextChunk(), sleep(0, undefined).then(() => undefined)]);
  }

  /**
   * Returns the events that this text completes.
   * @param {string} text
   */
  #parse(text) {
    const lines = text.slice(this.#followsCr && text[0] === "\n" ? 1 : 0).split(/\r\n|\r|\n/);
    this.#followsCr = text.endsWith("\r");
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? "";
    return lines.flatMap((line) => (line ? this.#addField(line) : this.#endEvent()));
  }

  /** @param {string} line */
  #addField(line) {
    const [field] = line.split(":", 1);
    const value = line.slice(field.length + 1).replace(/^ /, "");
    if (field === "data") this.#data.push(value);
    else if (field === "event") this.#name = value;
    else if (field === "id") this.#id = value;
    return [];
  }

  #endEvent() {
    const event = { name: this.#name, id: this.#id, data: this.#data.join("\n") };
    [this.#name, this.#data] = ["", []];
    return event.data ? [event] : [];
  }
}
