// Counts the keys and bytes under the route's prefix, part by part.

import { access, fetchRoute, noteFailure } from "./access.js";
import { redraw } from "./dom.js";
import { route } from "./route.js";

/**
 * @typedef {Record<string, number>} Figures The members of `total` in `GET /usage`.
 * @typedef {{key: string, bytes: number}} KeySize
 */

export const PARTS = 32;
const LARGEST_KEYS = 10;

/** @param {Figures} sum @param {Figures} more */
export function addTo(sum, more) {
  for (const [name, value] of Object.entries(more)) sum[name] = (sum[name] ?? 0) + value;
  return sum;
}

class Count {
  parts = 0;
  /** @type {Record<string, Figures>} */
  sums = { total: {}, direct: {}, other: {} };
  /** @type {Map<string, Figures>} */
  prefixes = new Map();
  /** @type {KeySize[]} */
  largest = [];
  /** @type {import("./access.js").Failure | null} */
  failure = null;
  controller = new AbortController();

  /** @param {string} prefix */
  constructor(prefix) {
    this.prefix = prefix;
  }

  async run() {
    const { signal } = this.controller;
    while (this.parts < PARTS && !this.failure) {
      const query = new URLSearchParams({ prefix: this.prefix, part: String(this.parts + 1) });
      try {
        this.#add(await fetchRoute(`usage?${query}`, "total", signal));
      } catch (error) {
        this.failure = noteFailure(error);
      }
      redraw();
    }
  }

  /** @param {any} part */
  #add(part) {
    this.parts++;
    for (const [name, sum] of Object.entries(this.sums)) addTo(sum, part[name]);
    for (const { prefix, ...figures } of part.prefixes) {
      this.prefixes.set(prefix, addTo(this.prefixes.get(prefix) ?? {}, figures));
    }
    const keys = [...this.largest, ...part["largest-keys"]];
    this.largest = keys.sort((a, b) => b.bytes - a.bytes).slice(0, LARGEST_KEYS);
  }
}

/** @type {{count: Count | null}} */
export const usage = { count: null };

/** Starts and stops the count, to suit the route and the token. */
export function followUsage(isRepeated = false) {
  const { view, prefix } = route();
  const wanted = view === "usage" && !access.needsToken ? prefix : undefined;
  if (wanted === usage.count?.prefix && !isRepeated) return;
  usage.count?.controller.abort();
  usage.count = wanted === undefined ? null : new Count(wanted);
  usage.count?.run();
  redraw();
}
