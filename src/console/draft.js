// The state of the editor: one key, the user's changes, and the version that they are based on.
//
// A value stays JSON text from the response to the request, so no digit changes. Every write is
// conditional, so none replaces a version that the user has not seen.

import { access, noteFailure } from "./access.js";
import { ABSENT, KeyChanged, RawJson } from "./causet.js";
import { focus, redraw } from "./dom.js";

/**
 * @typedef {{text: string, version: string, deadlineMs: number | null}} Stored
 *   `deadlineMs` is on the clock of `Date.now()`, which also runs while the computer sleeps.
 * @typedef {"save" | "delete"} Action
 * @typedef {"key" | "value" | "ttl"} Field
 */

export const UNADDRESSABLE = "Browsers cannot address the keys “.” and “..”, because they treat " +
  "them as steps in a path. Use the causet command or a client outside the browser.";

/** @param {string} key */
export function isAddressable(key) {
  return key !== "." && key !== "..";
}

/** @param {number | null} ttl */
function deadlineOf(ttl) {
  return ttl === null ? null : Date.now() + ttl * 1000;
}

/** @param {import("./causet.js").Entry | null} entry @returns {Stored | null} */
function stored(entry) {
  return entry && { text: entry.text, version: entry.version, deadlineMs: deadlineOf(entry.ttl) };
}

/** @param {Stored | null} state @returns {number | null} */
export function secondsLeft(state) {
  const deadlineMs = state?.deadlineMs ?? null;
  return deadlineMs === null ? null : Math.max(0, deadlineMs - Date.now()) / 1000;
}

export class Draft {
  /** @type {"loading" | "failed" | "ready"} */
  phase = "ready";
  /**
   * The state that the changes are based on; null for a new key.
   * @type {Stored | null}
   */
  base = null;
  text = "";
  ttlText = "";
  /** Until the user edits the TTL, a save keeps the key's deadline. */
  isTtlEdited = false;
  isBusy = false;
  isConfirmingDelete = false;
  showsLargeValue = false;
  /**
   * A refused write, and the state that refused it.
   * @type {{action: Action, theirs: Stored | null, version: string} | null}
   */
  conflict = null;
  /** @type {{tone: import("./widgets.js").Tone, text: string, field?: Field} | null} */
  message = null;

  /**
   * @param {string} key
   * @param {boolean} isNew
   * @param {() => void} onSettled Called after a write, and after the user has given one up.
   */
  constructor(key, isNew, onSettled) {
    this.key = key;
    this.isNew = isNew;
    this.onSettled = onSettled;
  }

  get isEdited() {
    return this.text !== (this.base?.text ?? "") || this.isTtlEdited;
  }

  /**
   * Discards the user's changes.
   * @param {Stored | null} base
   */
  adopt(base) {
    const left = secondsLeft(base);
    Object.assign(this, { base, phase: "ready", conflict: null, message: null });
    this.isTtlEdited = false;
    this.isNew &&= base === null;
    this.text = base?.text ?? "";
    this.ttlText = left === null ? "" : String(Math.ceil(left));
    redraw();
  }

  async load() {
    this.phase = "loading";
    redraw();
    try {
      this.adopt(stored(await access.session.get(this.key)));
      if (!this.base) this.message = { tone: "idle", text: "This key does not exist." };
    } catch (error) {
      this.phase = "failed";
      this.message = { tone: "bad", text: noteFailure(error).text };
    }
    redraw();
  }

  /** Returns the TTL to write: null for none, and NaN if the field is invalid. */
  #ttlToWrite() {
    const text = this.ttlText.trim();
    const left = this.isTtlEdited ? null : secondsLeft(this.base);
    if (left) return left;
    if (text === "") return null;
    return /^\d*\.?\d+$/.test(text) && Number(text) > 0 ? Number(text) : NaN;
  }

  /** @returns {{field: Field, text: string} | null} */
  #findMistake() {
    if (this.key === "") return { field: "key", text: "Enter a key." };
    if (!isAddressable(this.key)) return { field: "key", text: UNADDRESSABLE };
    try {
      JSON.parse(this.text);
    } catch (error) {
      const cause = /** @type {Error} */ (error).message;
      const advice = 'Text needs double quotes, as in "hello".';
      return { field: "value", text: `The value is not valid JSON: ${cause}. ${advice}` };
    }
    const text = "The TTL must be a number of seconds above 0, or empty.";
    return Number.isNaN(this.#ttlToWrite()) ? { field: "ttl", text } : null;
  }

  /** @param {string | null} ifUnchanged */
  async save(ifUnchanged = this.base?.version ?? ABSENT) {
    const mistake = this.#findMistake();
    if (mistake) {
      this.message = { tone: "bad", ...mistake };
      focus(`edit-${mistake.field}`);
      return;
    }
    await this.#write("save", async () => {
      const [text, ttl] = [this.text.trim(), this.#ttlToWrite()];
      const value = new RawJson(text);
      const { version } = await access.session.put(this.key, value, { ttl, ifUnchanged });
      this.adopt({ text, version, deadlineMs: deadlineOf(ttl) });
      this.message = { tone: "good", text: "Saved." };
    });
  }

  /** @param {string | null} ifUnchanged */
  async delete(ifUnchanged = this.base?.version ?? ABSENT) {
    await this.#write("delete", async () => {
      await access.session.delete(this.key, { ifUnchanged });
      this.adopt(null);
    });
  }

  /** @param {Action} action @param {() => Promise<void>} request */
  async #write(action, request) {
    if (this.isBusy) return;
    Object.assign(this, { isBusy: true, isConfirmingDelete: false, conflict: null, message: null });
    focus("save");
    try {
      await request();
      this.onSettled();
    } catch (error) {
      this.#explain(action, error);
    }
    this.isBusy = false;
    redraw();
  }

  /** @param {Action} action @param {any} error */
  #explain(action, error) {
    if (error instanceof KeyChanged) {
      this.conflict = { action, theirs: stored(error.entry), version: error.version };
      focus("conflict");
      return;
    }
    const doubt = (error.happened ?? "no") === "no" ? "" : " The write may have been applied.";
    this.message = { tone: "bad", text: `${noteFailure(error).text}.${doubt}` };
  }
}
