// Keeps one page of keys up to date.
//
// The page always comes from a list, so its size is bounded whatever the store holds. A watch
// without values says when to list again. A watch starts by sending every key with its prefix, so
// a large prefix is polled instead, as is any prefix in a tab that may not watch (see tabs.js).

import { access, noteFailure } from "./access.js";
import { Alarm, sleep } from "./alarm.js";
import { redraw } from "./dom.js";
import { PageFacts } from "./key-facts.js";

/** @typedef {import("./causet.js").Item} Item */

export const PAGE_KEYS = 50;
/** A watch that sends more keys than this before it is in sync is given up. */
export const WATCHED_KEYS_MAX = 5000;
export const POLL_MS = 2000;
/** The least pause between two lists, however fast the keys change. */
const THROTTLE_MS = 250;
/** A page whose values are longer than this in total is listed without them from then on. */
const PREVIEW_CHARS_MAX = 256 * 1024;
/** A list's pages can be empty, for example after many deletes. */
const REQUESTS_PER_PAGE_MAX = 8;
/** The records of `causet import` sort before the Redis keys. Only their own prefix shows them. */
const RECORDS = "redis-import/";
const LAST_RECORD = `${RECORDS}\u{10ffff}`;

export class Listing {
  /**
   * Null until the first list has arrived.
   * @type {Item[] | null}
   */
  items = null;
  /**
   * The start of the next page, or null on the last one.
   * @type {string | null}
   */
  next = null;
  /**
   * The starts of the pages up to this one, without the first.
   * @type {string[]}
   */
  trail = [];
  /** @type {import("./access.js").Failure | null} */
  failure = null;
  /** @type {"connecting" | "live" | "partial" | "polling"} */
  mode = "connecting";
  isTooLargeToWatch = false;
  hasPreviews = true;
  facts = new PageFacts();
  #alarm = new Alarm();
  #running = new AbortController();

  /** @param {string} prefix */
  constructor(prefix) {
    this.prefix = prefix;
  }

  /** @param {boolean} mayWatch */
  start(mayWatch) {
    this.stop();
    this.#running = new AbortController();
    this.#alarm = new Alarm();
    this.mode = mayWatch && !this.isTooLargeToWatch ? "connecting" : "polling";
    this.#keepListing(this.#running.signal, this.#alarm);
  }

  stop() {
    this.#running.abort();
    this.#alarm.ring();
  }

  refresh() {
    this.#alarm.ring();
  }

  /** @param {string[]} trail */
  turnTo(trail) {
    Object.assign(this, { trail, next: null, hasPreviews: true });
    this.refresh();
    redraw();
  }

  /** @param {AbortSignal} signal @param {Alarm} alarm */
  async #keepListing(signal, alarm) {
    let isWatching = false;
    while (!signal.aborted) {
      const failure = await this.#list(signal).then(() => null, (error) => error);
      if (signal.aborted) return;
      this.failure = failure && noteFailure(failure);
      redraw();
      if (!failure && !isWatching && this.mode === "connecting") {
        isWatching = true;
        this.#watch(signal).finally(() => (isWatching = false));
      }
      if (!failure && this.items) await this.facts.update(this.items, signal);
      const isSettled = failure ? failure.status === 403 : this.mode === "live";
      await sleep(THROTTLE_MS);
      await alarm.pause(isSettled ? Infinity : POLL_MS - THROTTLE_MS);
    }
  }

  /** @param {AbortSignal} signal */
  async #list(signal) {
    const { prefix, trail } = this;
    /** @type {Item[]} */
    const items = [];
    let after = trail.at(-1) ?? null;
    let chars = 0;
    for (let request = 0; request < REQUESTS_PER_PAGE_MAX; request++) {
      const [limit, values] = [PAGE_KEYS - items.length, this.hasPreviews];
      const page = await access.session.listPage({ prefix, after, limit, values, signal });
      if (trail !== this.trail) return;
      const isHidden = (/** @type {string | null} */ key) =>
        key?.startsWith(RECORDS) && !prefix.startsWith("redis-");
      const shown = page.items.filter((item) => !isHidden(item.key));
      items.push(...shown);
      chars += shown.reduce((sum, item) => sum + (item.text?.length ?? 0), 0);
      if (chars > PREVIEW_CHARS_MAX) this.hasPreviews = false;
      after = isHidden(page.after) ? LAST_RECORD : page.after;
      if (after === null || items.length >= PAGE_KEYS) break;
    }
    this.items = this.hasPreviews ? items : items.map(({ key }) => ({ key }));
    this.next = after;
  }

  /** @param {Listing["mode"]} mode */
  #enter(mode) {
    if (mode === this.mode) return;
    this.mode = mode;
    this.refresh();
    redraw();
  }

  /** @param {AbortSignal} signal */
  async #watch(signal) {
    const onInterrupt = () => signal.aborted || this.#enter("connecting");
    const { prefix } = this;
    const events = access.session.watch({ prefix, values: false, signal, onInterrupt });
    let backlog = 0;
    try {
      for await (const event of events) {
        if (event.type === "synced") {
          backlog = 0;
          this.#enter(event.unreachable > 0 ? "partial" : "live");
        } else if (++backlog > WATCHED_KEYS_MAX) {
          this.isTooLargeToWatch = true;
          this.#enter("polling");
          return;
        } else {
          this.refresh();
        }
      }
    } catch {
      // The next list reports the cause if it lasts, and otherwise starts another watch.
      if (!signal.aborted) this.#enter("connecting");
    }
  }
}
