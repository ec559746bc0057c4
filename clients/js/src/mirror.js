// A local map that a watch keeps current.
//
// After a reset, the new listing is collected apart from the visible keys, and replaces them at the
// next `synced`. Readers therefore never see a half-filled copy.

import { Denied, Unsatisfied } from "./errors.js";
import { checkedOptions } from "./options.js";
import { abortable, now } from "./time.js";

/** @typedef {import("../causet.js").Json} Json */
/** @typedef {import("../causet.js").PutEvent} PutEvent */
/** @typedef {import("../causet.js").WatchEvent} WatchEvent */
/** @typedef {import("./watch.js").Watch} Watch */

/** `synced` comes about once a second. Without one for this long, the copy may be stale. */
const CURRENT_FOR = 3;

export class Mirror {
  #watch;
  /** @type {Map<string, PutEvent>} */
  #contents = new Map();
  /** @type {Map<string, PutEvent> | null} The new contents between a `reset` and its `synced`. */
  #replacement = null;
  #currentUntil = -Infinity;
  #isRunning = true;
  /** @type {unknown} The cause of a stop, or of a denial that lasts. */
  #error = null;
  /** @type {Array<() => void>} */
  #waiting = [];

  /** @param {Watch} watch */
  constructor(watch) {
    this.#watch = watch;
  }

  /**
   * Returns the mirror once it is complete.
   * @param {(recover: (error: unknown) => boolean) => Watch} open
   */
  static async start(open) {
    let isLoaded = false;
    /** @type {Mirror} */
    const mirror = new Mirror(open((error) => isLoaded && mirror.#recover(error)));
    while (!isLoaded) isLoaded = ["synced", null].includes(await mirror.#step());
    mirror.#follow();
    return mirror;
  }

  get isCurrent() {
    return this.#isRunning && !this.#error && now() < this.#currentUntil;
  }

  get size() {
    return this.#read().size;
  }

  /** @param {string} key */
  has(key) {
    return this.#read().has(key);
  }

  /** @param {string} key */
  get(key) {
    return this.#read().get(key)?.value;
  }

  /** @returns {Map<string, Json>} */
  snapshot() {
    return new Map(Array.from(this.#read(), ([key, { value }]) => [key, value ?? null]));
  }

  /**
   * @param {(mirror: import("../causet.js").Mirror) => unknown} condition
   * @param {import("../causet.js").CallOptions} options
   */
  async waitFor(condition, options = {}) {
    const { signal } = checkedOptions("waitFor", options);
    while (true) {
      this.#read();
      if (condition(this)) return true;
      if (!this.#isRunning) return false;
      await abortable(new Promise((resolve) => this.#waiting.push(() => resolve(null))), signal);
    }
  }

  close() {
    this.#isRunning = false;
    this.#watch.close();
  }

  #read() {
    if (this.#error) throw this.#error;
    return this.#contents;
  }

  async #follow() {
    try {
      while (await this.#step());
    } catch (error) {
      this.#error = error;
    }
    this.#isRunning = false;
    this.#wake();
  }

  /** Applies the next event and returns its type, or null once the watch is closed. */
  async #step() {
    const { value: event } = await this.#watch.next();
    if (!event) return null;
    this.#apply(event);
    this.#error = null;
    this.#wake();
    return event.type;
  }

  /** @param {WatchEvent} event */
  #apply(event) {
    const target = this.#replacement ?? this.#contents;
    if (event.type === "reset") {
      [this.#replacement, this.#currentUntil] = [new Map(), -Infinity];
    } else if (event.type === "synced") {
      [this.#contents, this.#replacement] = [target, null];
      this.#currentUntil = event.unreachable > 0 ? -Infinity : now() + CURRENT_FOR;
    } else if (event.type === "put") {
      target.set(event.key, event);
    } else {
      target.delete(event.key);
    }
  }

  /**
   * True if the watch should go on despite this error.
   * @param {unknown} error
   */
  #recover(error) {
    if (error instanceof Denied) {
      this.#error = error;
      this.#wake();
    }
    return error instanceof Denied || error instanceof Unsatisfied;
  }

  #wake() {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
