// Carries the metadata of a watch's events into its session.

import { Needed } from "./attempt.js";
import { parseClocks } from "./context.js";

/** @typedef {import("./context.js").Context} Context */
/** @typedef {import("./watch-source.js").WatchSource} WatchSource */

/** A smaller batch means more requests, and a larger one a larger session. */
const MERGE_AFTER_TOKENS = 128;

/**
 * Adds the metadata of a watch's events to its session, and keeps that metadata small.
 *
 * Only a node can merge tokens of an unknown shape, so a session that makes no calls would collect
 * them without limit. A background read merges them in batches. It carries only the watch's tokens,
 * because the session's others may name a write that no node can serve.
 */
export class WatchMetadata {
  #source;
  #context;
  /** @type {Set<string>} */
  #unmerged = new Set();
  #addedSinceMerge = 0;
  #isMerging = false;

  /** @param {WatchSource} source @param {Context} context */
  constructor(source, context) {
    this.#source = source;
    this.#context = context;
  }

  /** @param {string} token */
  add(token) {
    this.#context.add(token);
    if (parseClocks(token)) return;
    this.#unmerged.add(token);
    this.#addedSinceMerge++;
  }

  async mergeIfDue() {
    if (this.#addedSinceMerge < MERGE_AFTER_TOKENS || this.#isMerging) return;
    const needed = new Needed(this.#unmerged, this.#context);
    [this.#unmerged, this.#addedSinceMerge, this.#isMerging] = [new Set(), 0, true];
    await this.#source.merge(needed);
    for (const token of needed.tokens) this.#unmerged.add(token);
    this.#isMerging = false;
  }
}
