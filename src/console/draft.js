// The state of the editor: one key, the user's changes, and the version that they are based on.
//
// A value stays JSON text from the response to the request, so no digit changes. Every write is
// conditional, so none replaces a version that the user has not seen. A patched value is
// changed by patches and a deadline by a touch, so that the changes at other replicas survive.

import { access, fetchRoute, noteFailure } from "./access.js";
import { ABSENT, KeyChanged, RawJson } from "./causet.js";
import { inScoreOrder, scoredMembers } from "./collections.js";
import { focus, redraw } from "./dom.js";
import { patchesBetween } from "./patches.js";

/**
 * @typedef {object} Stored
 * @property {string} text
 * @property {import("./patches.js").PatchType | null} type Null unless the value is patched.
 * @property {string} version
 * @property {number | null} deadlineMs On the clock of `Date.now()`, which also runs while the
 *   computer sleeps.
 */

/**
 * @typedef {"save" | "delete"} Action
 * @typedef {"key" | "value" | "ttl"} Field
 */

const TIMEOUT_MS = 10_000;
const NEEDS_SCORES = 'A sorted set has only fields such as "$z:member": "1.5", and at least one. ' +
  "To store another type, delete the key first.";
const NEEDS_PORT = "Change lists and streams through the Redis port. Here, only their TTL can " +
  "change, or the key can be deleted.";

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

function timeout() {
  const controller = new AbortController();
  setTimeout(() => controller.abort(), TIMEOUT_MS);
  return controller.signal;
}

/**
 * Asks the node whether the value is patched, which its text does not show.
 * @param {string} key @param {import("./causet.js").Entry | null} entry
 * @returns {Promise<Stored | null>}
 */
async function stored(key, entry) {
  if (!entry) return null;
  const { text, version, ttl } = entry;
  const state = { text, type: null, version, deadlineMs: deadlineOf(ttl) };
  if (!/^[-\d[{]/.test(text)) return state;
  const body = `{"keys":[${JSON.stringify(key)}],"patched":true,"causal-metadata":${version}}`;
  const { results } = await fetchRoute("batch/get", "results", timeout(), body);
  return { ...state, type: results[0].patched?.type ?? null };
}

/** @param {string} key */
async function read(key) {
  return stored(key, await access.session.get(key));
}

/** @param {Stored | null} state @returns {number | null} */
export function secondsLeft(state) {
  const deadlineMs = state?.deadlineMs ?? null;
  return deadlineMs === null ? null : Math.max(0, deadlineMs - Date.now()) / 1000;
}

export class Draft {
  /** @type {"loading" | "failed" | "too-large" | "ready"} */
  phase = "ready";
  /**
   * The state that the changes are based on; null for a new key.
   * @type {Stored | null}
   */
  base = null;
  /**
   * The members of `base` in score order; null unless it is a sorted set.
   * @type {import("./collections.js").Scored[] | null}
   */
  ranking = null;
  text = "";
  ttlText = "";
  /** Until the user edits the TTL, a save keeps the key's deadline. */
  isTtlEdited = false;
  /** True if the user wants a PUT in place of patches. */
  replacesWhole = false;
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

  /** True for a list or a stream, which a PUT would turn into another type. */
  get hasElements() {
    return this.base?.type === "list" || this.base?.type === "stream";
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
    this.replacesWhole = false;
    this.isNew &&= base === null;
    this.text = base?.text ?? "";
    const members = scoredMembers(this.key, this.text);
    this.ranking = members && inScoreOrder(members);
    this.ttlText = left === null ? "" : String(Math.ceil(left));
    redraw();
  }

  async load() {
    this.phase = "loading";
    redraw();
    try {
      this.adopt(await read(this.key));
      if (!this.base) this.message = { tone: "idle", text: "This key does not exist." };
    } catch (error) {
      const { status, text } = noteFailure(error);
      this.phase = status === 413 && this.key.startsWith("redis/") ? "too-large" : "failed";
      this.message = { tone: "bad", text };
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
    if (this.ranking && !scoredMembers(this.key, this.text.trim())) {
      return { field: "value", text: NEEDS_SCORES };
    }
    if (this.hasElements && this.text.trim() !== this.base?.text) {
      return { field: "value", text: NEEDS_PORT };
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
    const target = this.conflict?.version === ifUnchanged ? this.conflict.theirs : this.base;
    await this.#write("save", async () => {
      const patches = target && this.#patchesFor(target);
      this.adopt(await (patches ? this.#patch(patches, ifUnchanged) : this.#put(ifUnchanged)));
      this.message = { tone: "good", text: "Saved." };
    });
  }

  /**
   * Returns the patches and the touch that make the user's changes, or null if they need a PUT.
   * @param {Stored} target The state that the changes are applied to.
   */
  #patchesFor(target) {
    const text = this.text.trim();
    const isSame = text === this.base?.text;
    if (this.replacesWhole || !this.base || !(isSame || target.type)) return null;
    const patches = isSame ? [] : patchesBetween(target.type, target.text, text);
    if (!patches || !this.isTtlEdited) return patches;
    const ttl = this.#ttlToWrite();
    /** @type {import("./patches.js").Patch} */
    const touch = (session, key, options) => session.touch(key, ttl, options);
    return [...patches, touch];
  }

  /** @param {import("./patches.js").Patch[]} patches @param {string | null} ifUnchanged */
  async #patch(patches, ifUnchanged) {
    // Once the first is applied, a conflict would leave the change half made.
    for (const [at, patch] of patches.entries()) {
      await patch(access.session, this.key, at === 0 ? { ifUnchanged } : {});
    }
    return read(this.key);
  }

  /** @param {string | null} ifUnchanged */
  async #put(ifUnchanged) {
    const [text, ttl] = [this.text.trim(), this.#ttlToWrite()];
    const { version } = await access.session.put(this.key, new RawJson(text), { ttl, ifUnchanged });
    return { text, type: null, version, deadlineMs: deadlineOf(ttl) };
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
      await this.#explain(action, error).catch((cause) => this.#explain(action, cause));
    }
    this.isBusy = false;
    redraw();
  }

  /** @param {Action} action @param {any} error */
  async #explain(action, error) {
    if (error instanceof KeyChanged) {
      const theirs = await stored(this.key, error.entry);
      this.conflict = { action, theirs, version: error.version };
      focus("conflict");
      return;
    }
    const doubt = (error.happened ?? "no") === "no" ? "" : " The write may have been applied.";
    this.message = { tone: "bad", text: `${noteFailure(error).text}.${doubt}` };
  }
}
