// Refuses the options that a call does not have, because ignoring one could change its effect.

import { isObject } from "./json.js";

const WRITE_OPTIONS = "ifUnchanged, replicas, signal";
const PATCH_OPTIONS = "ifUnchanged, ifExists, ttl, expire, replicas, signal";
const PAGE_OPTIONS = "prefix, after, reverse, values, limit, signal";

/** The form of each call, which ends with the names of its options. */
const FORMS = {
  Session: "new Session(nodes, { token, metadata, deadline, preferAvailable, caFile, fetch })",
  another: "another({ waitForMissing, waivedUntil, failsFast })",
  get: "get(key, { signal })",
  put: "put(key, value, { ifUnchanged, ttl, replicas, signal })",
  delete: "delete(key, { ifUnchanged, force, replicas, signal })",
  touch: `touch(key, ttl, { ${WRITE_OPTIONS} })`,
  increment: `increment(key, amount, { id, ${PATCH_OPTIONS} })`,
  updateFields: `updateFields(key, fields, { ${PATCH_OPTIONS} })`,
  add: `add(key, members, { ${PATCH_OPTIONS} })`,
  remove: `remove(key, members, { ${PATCH_OPTIONS} })`,
  getMany: "getMany(keys, { signal })",
  writeMany: "writeMany([{ key, value, ifUnchanged, ttl }], { ordered, replicas, signal })",
  count: "count({ prefix, signal })",
  deletePrefix: "deletePrefix(prefix, { force, onProgress, replicas, signal })",
  list: `list({ atMost, ${PAGE_OPTIONS} })`,
  listPage: `listPage({ ${PAGE_OPTIONS} })`,
  watch: "watch({ prefix, values, cursor, onInterrupt, signal })",
  mirror: "mirror({ prefix, signal })",
  waitFor: "waitFor(condition, { signal })",
};

const OF_WRITES = ["id", "force", "ordered", ...PATCH_OPTIONS.split(", ")];
const OF_QUERIES = [...OF_WRITES, "values", "reverse", "limit", "onInterrupt"];

/**
 * The options of related calls that a call ignores, so that a program can use one object for both.
 * @type {Partial<Record<keyof FORMS, string[]>>}
 */
const HARMLESS = {
  get: OF_WRITES,
  getMany: OF_WRITES,
  count: [...OF_QUERIES, "after", "atMost"],
  list: OF_QUERIES,
  listPage: OF_QUERIES,
  watch: OF_QUERIES,
  mirror: [...OF_QUERIES, "cursor"],
  waitFor: [...OF_QUERIES, "prefix"],
  deletePrefix: ["ordered", "values", "reverse"],
};

/**
 * Returns the options of a call, or throws an error that shows its form.
 * @template T
 * @param {keyof FORMS} call @param {T} options @returns {T}
 */
export function checkedOptions(call, options) {
  const form = FORMS[call];
  if (!isObject(options)) throw new TypeError(`the options are an object, as in ${form}`);
  if ("version" in options && form.includes("ifUnchanged")) {
    throw new TypeError(`an entry is not an options object; pass it as ifUnchanged in ${form}`);
  }
  const isStray = (/** @type {string} */ name) =>
    !optionsIn(form).includes(name) && !HARMLESS[call]?.includes(name);
  const stray = Object.keys(options).find(isStray);
  if (stray !== undefined) throw new TypeError(`there is no option ${stray}; write ${form}`);
  checkCount("replicas", options.replicas, 1);
  checkCount("atMost", options.atMost, 0);
  return options;
}

/** @param {string} form */
function optionsIn(form) {
  return form.slice(form.lastIndexOf("{ ") + 2, -" })".length).split(", ");
}

/** @param {string} name @param {any} count @param {number} least */
function checkCount(name, count, least) {
  if (count === undefined || (Number.isSafeInteger(count) && count >= least)) return;
  throw new RangeError(`${name} is an integer${least ? " above 0" : ", 0 or more"}, not ${count}`);
}
