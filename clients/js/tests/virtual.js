// Runs the client in virtual time, against scripted nodes that need no socket.

import { loadClient } from "./client.js";

/** A clock that jumps to its next timer whenever the program has nothing else to do. */
class VirtualClock {
  #timers = new Set();
  #isScheduled = false;
  /** In milliseconds. A test may raise it, as if the program had been busy. */
  now = 1000;

  setTimeout(callback, ms) {
    const timer = { callback, due: this.now + ms };
    this.#timers.add(timer);
    this.#schedule();
    return timer;
  }

  clearTimeout(timer) {
    this.#timers.delete(timer);
  }

  sleep(ms) {
    return new Promise((resolve) => this.setTimeout(resolve, ms));
  }

  /** An immediate runs only after all promises have settled that can. */
  #schedule() {
    if (this.#isScheduled || this.#timers.size === 0) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#fireNext();
      this.#schedule();
    });
  }

  #fireNext() {
    const [timer] = [...this.#timers].sort((a, b) => a.due - b.due);
    if (!timer) return;
    this.#timers.delete(timer);
    this.now = Math.max(this.now, timer.due);
    timer.callback();
  }
}

/** The part of Node.js's `ServerResponse` that replies use. It settles the promise of `fetch`. */
class VirtualResponse {
  #resolve;
  #reject;
  #headers = {};
  #controller;
  #body = new ReadableStream({ start: (controller) => (this.#controller = controller) });
  #onClose;
  isClosed = false;
  closed = new Promise((resolve) => (this.#onClose = resolve));

  constructor(resolve, reject) {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  setHeader(name, value) {
    this.#headers[name] = value;
  }

  writeHead(status, headers = {}) {
    this.#resolve(new Response(this.#body, { status, headers: { ...this.#headers, ...headers } }));
    return this;
  }

  write(text) {
    if (text && !this.isClosed) this.#controller.enqueue(new TextEncoder().encode(text));
  }

  end(text) {
    this.write(text);
    if (!this.isClosed) this.#controller.close();
    this.#close();
  }

  destroy(error = new TypeError("other side closed")) {
    this.#reject(error);
    if (!this.isClosed) this.#controller.error(error);
    this.#close();
  }

  #close() {
    this.isClosed = true;
    this.#onClose();
  }
}

/** A clock, nodes, and a copy of the client that knows only these. */
export class VirtualWorld {
  #nodes = new Map();
  clock = new VirtualClock();
  client = loadClient({
    performance: { now: () => this.clock.now },
    setTimeout: (callback, ms) => this.clock.setTimeout(callback, ms),
    clearTimeout: (timer) => this.clock.clearTimeout(timer),
    fetch: (url, init) => this.#fetch(new URL(url), init),
  });

  /** Like `pretender`, adds a node that gives the replies in turn, and repeats the last one. */
  node(...replies) {
    const host = `node-${this.#nodes.size}.test`;
    const requests = [];
    this.#nodes.set(host, { requests, replies });
    return { url: `http://${host}:1`, requests };
  }

  #fetch({ hostname, pathname, search }, { method = "GET", headers, signal }) {
    const { requests, replies } = this.#nodes.get(hostname);
    return new Promise((resolve, reject) => {
      const response = new VirtualResponse(resolve, reject);
      signal.addEventListener("abort", () => response.destroy(signal.reason));
      const request = {
        method,
        url: pathname + search,
        headers: Object.fromEntries(new Headers(headers)),
        at: this.clock.now,
        closed: response.closed,
      };
      requests.push(request);
      (replies[requests.length - 1] ?? replies.at(-1))(request, response);
    });
  }
}
