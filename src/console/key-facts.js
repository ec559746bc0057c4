// Keeps the types and deadlines of the Redis keys on the listed page.
//
// Each key takes a request, so the keys are read one after another, and only when they are new,
// have changed, or were last read long ago.

import { redraw } from "./dom.js";
import { readFacts, splitDatabase } from "./redis-keys.js";

const REFRESH_MS = 10000;

export class PageFacts {
  /**
   * @type {Map<string, {text?: string, ms: number,
   *   facts: import("./redis-keys.js").KeyFacts | null}>}
   */
  #known = new Map();

  /** @param {string} key */
  of(key) {
    return this.#known.get(key)?.facts ?? null;
  }

  /** @param {import("./causet.js").Item[]} items @param {AbortSignal} signal */
  async update(items, signal) {
    const listed = new Set(items.map((it) => it.key));
    for (const key of this.#known.keys()) if (!listed.has(key)) this.#known.delete(key);
    for (const { key, text } of items) {
      const known = this.#known.get(key);
      const isCurrent = known && known.text === text && performance.now() < known.ms + REFRESH_MS;
      if (isCurrent || splitDatabase(key).database === "") continue;
      try {
        this.#known.set(key, { text, ms: performance.now(), facts: await readFacts(key, signal) });
      } catch {
        // The list reports the failure itself.
        return;
      }
      redraw();
    }
  }
}
