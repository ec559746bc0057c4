// Finds the job queues under the prefixes that have one home, and follows their lengths.
//
// No route lists keys by type. A long queue is among the largest keys of its prefix, so those are
// examined, together with the first keys.

import { fetchRoute } from "./access.js";
import { readFacts } from "./redis-keys.js";

/** @typedef {{key: string, type: string, length: number}} Queue */

const TYPES = ["list", "zset", "stream"];
const FIRST_KEYS = 40;
/** A search reads the sizes of all keys under the prefixes, so it is repeated rarely. */
const SEARCH_MS = 30000;

export class Queues {
  /** @type {Queue[] | null} */
  found = null;
  /** True if the token may not read one of the prefixes. */
  isForbidden = false;
  #searchedAt = -Infinity;

  /** @param {string[]} prefixes @param {AbortSignal} signal */
  async update(prefixes, signal) {
    const keys = new Set(this.found?.map((it) => it.key));
    const isSearch = performance.now() > this.#searchedAt + SEARCH_MS;
    if (isSearch) {
      this.isForbidden = false;
      for (const prefix of prefixes) {
        (await this.#candidates(prefix, signal)).forEach((key) => keys.add(key));
      }
      this.#searchedAt = performance.now();
    }
    const found = [];
    for (const key of [...keys].sort()) {
      const facts = await readFacts(key, signal);
      // Redis deletes an empty list, so such a queue keeps its row until the next search.
      const type = facts?.type ?? (!isSearch && this.found?.find((it) => it.key === key)?.type);
      if (type && TYPES.includes(type)) found.push({ key, type, length: facts?.parts ?? 0 });
    }
    this.found = found;
  }

  /** @param {string} prefix @param {AbortSignal} signal @returns {Promise<string[]>} */
  async #candidates(prefix, signal) {
    const query = new URLSearchParams({ prefix });
    try {
      const first = await fetchRoute(`kvs?${query}&limit=${FIRST_KEYS}`, "keys", signal);
      const usage = await fetchRoute(`usage?${query}`, "total", signal);
      /** @type {Array<{key: string}>} */
      const largest = usage["largest-keys"];
      return [...first.keys, ...largest.map((it) => it.key)];
    } catch (error) {
      if (/** @type {any} */ (error).status !== 403) throw error;
      this.isForbidden = true;
      return [];
    }
  }
}
