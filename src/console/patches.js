// Finds the patches that turn a patched value into another.
//
// A PUT would erase the patches that this replica has not received.

import { RawJson } from "./causet.js";

/**
 * @typedef {"counter" | "set" | "object" | "list" | "stream"} PatchType
 * @typedef {import("./causet.js").Session} Session
 * @typedef {(session: Session, key: string, options: import("./causet.js").PatchOptions) =>
 *   Promise<unknown>} Patch
 */

const INTEGER = /^-?\d+$/;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]/g;

/**
 * Returns the JSON text of each field of an object, with any white space around it.
 * @param {string} text
 */
function fieldTexts(text) {
  /** @type {Map<string, string>} */
  const fields = new Map();
  let [depth, name, start] = [0, "", 0];
  for (const { 0: token, index = 0 } of text.matchAll(TOKEN)) {
    if (depth === 1 && start > 0 && (token === "," || token === "}")) {
      fields.set(name, text.slice(start, index));
      start = 0;
    } else if (depth === 1 && start === 0) {
      if (token === ":") start = index + 1;
      else if (token.startsWith('"')) name = JSON.parse(token);
    }
    depth += Number("[{".includes(token)) - Number("]}".includes(token));
  }
  return fields;
}

/** @param {string} text @returns {string[] | null} */
function membersOf(text) {
  const items = text.startsWith("[") ? JSON.parse(text) : null;
  return items?.every((/** @type {unknown} */ it) => typeof it === "string") ? items : null;
}

/** @param {string} before @param {string} after @returns {Patch[]} */
function setPatches(before, after) {
  const [old, wanted] = [before, after].map((text) => new Set(membersOf(text)));
  const kept = [...old].filter((it) => wanted.has(it));
  const isInOrder = [...wanted].filter((it) => old.has(it)).every((it, at) => it === kept[at]);
  if (!isInOrder || wanted.size !== membersOf(after)?.length) {
    throw new RangeError("A set has no order and no repeats. To store a list, replace the value");
  }
  const added = [...wanted].filter((it) => !old.has(it));
  const removed = [...old].filter((it) => !wanted.has(it));
  /** @type {Patch[]} Adding comes first, because a set can end with its last member. */
  const patches = [];
  if (added.length > 0) patches.push((session, key, options) => session.add(key, added, options));
  if (removed.length > 0) patches.push((it, key, options) => it.remove(key, removed, options));
  return patches;
}

/** @param {string} before @param {string} after @returns {Patch[]} */
function objectPatches(before, after) {
  const [old, wanted] = [before, after].map(fieldTexts);
  const changed = [...wanted].filter(([name, text]) => text.trim() !== old.get(name));
  if (changed.some(([, text]) => text.trim() === "null")) {
    throw new RangeError("A patch cannot set a field to null. Remove it, or replace the value");
  }
  const fields = Object.fromEntries([
    ...[...old.keys()].filter((name) => !wanted.has(name)).map((name) => [name, null]),
    ...changed.map(([name, text]) => [name, new RawJson(text.trim())]),
  ]);
  if (Object.keys(fields).length === 0) return [];
  return [(session, key, options) => session.updateFields(key, fields, options)];
}

/**
 * Returns the patches from the stored value to another, or null if their types differ.
 * @param {PatchType | null} type
 * @param {string} before @param {string} after Valid JSON, without white space around it.
 * @returns {Patch[] | null}
 */
export function patchesBetween(type, before, after) {
  if (type === "counter" && INTEGER.test(after)) {
    const amount = BigInt(after) - BigInt(before);
    return amount ? [(session, key, options) => session.increment(key, amount, options)] : [];
  }
  if (type === "set" && membersOf(after)) return setPatches(before, after);
  return type === "object" && after.startsWith("{") ? objectPatches(before, after) : null;
}
