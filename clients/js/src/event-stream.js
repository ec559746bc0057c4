// Reads and parses server-sent events, the format of a watch's response.

/** @typedef {import("./patience.js").Patience} Patience */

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
  /** @type {ServerEvent[]} Complete events, with the next one last. */
  #received = [];
  /** True once the node has ended the stream in good order. */
  hasEndedCleanly = false;

  /** @param {ReadableStream<Uint8Array>} body @param {Patience} patience @param {number} silence */
  constructor(body, patience, silence) {
    this.#reader = body.getReader();
    this.#patience = patience;
    this.#silence = silence;
  }

  /** Returns the next event, or null if the stream has ended, broken or fallen silent. */
  async next() {
    while (this.#received.length === 0) {
      const chunk = await this.#read();
      if (!chunk) return null;
      this.#received = this.#parse(this.#decoder.decode(chunk, { stream: true })).reverse();
    }
    return this.#received.pop() ?? null;
  }

  close() {
    this.#patience.cutOff();
  }

  async #read() {
    // The time that the program spends between two reads is not the node's silence.
    this.#patience.restart(this.#silence);
    try {
      const { done, value } = await this.#reader.read();
      this.hasEndedCleanly = done;
      return value;
    } catch {
      return undefined;
    } finally {
      this.#patience.pause();
    }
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
