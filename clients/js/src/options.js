// Refuses options that a call would otherwise ignore, where that changes its effect.

import { isObject } from "./json.js";

/** Matches the names that people try for a condition, an expiry or a write concern. */
const MEANINGFUL_NAME = /^(if|ttl|expir|version|replica|(cas|ex|px|nx|xx)$)/i;

const TOUCH_OPTIONS = ["ifUnchanged", "replicas", "signal"];
const PATCH_OPTIONS = ["ifUnchanged", "ifExists", "ttl", "expire", "replicas", "signal"];

const WRITE_FORMS = {
  put: "put(key, value, { ifUnchanged, ttl, replicas, signal })",
  delete: "delete(key, { ifUnchanged, force, replicas, signal })",
  touch: `touch(key, ttl, { ${TOUCH_OPTIONS.join(", ")} })`,
  increment: `increment(key, amount, { id, ${PATCH_OPTIONS.join(", ")} })`,
  updateFields: `updateFields(key, fields, { ${PATCH_OPTIONS.join(", ")} })`,
  add: `add(key, members, { ${PATCH_OPTIONS.join(", ")} })`,
  remove: `remove(key, members, { ${PATCH_OPTIONS.join(", ")} })`,
  writeMany: "writeMany([{ key, value, ifUnchanged, ttl }], { ordered, replicas, signal })",
};

/** @param {keyof WRITE_FORMS} call @param {import("../causet.js").WriteOptions} options */
export function checkWriteOptions(call, options) {
  const known = call === "writeMany" ? ["replicas"] : ["ifUnchanged", "ttl", "replicas"];
  checkOptions(call, options, (name) => MEANINGFUL_NAME.test(name) && !known.includes(name));
}

/**
 * Refuses every unknown option, because an `id` by another name would count twice.
 * @param {keyof WRITE_FORMS} call @param {import("../causet.js").WriteOptions} options
 */
export function checkPatchOptions(call, options) {
  const known = call === "touch" ? TOUCH_OPTIONS : [...PATCH_OPTIONS, call === "increment" && "id"];
  checkOptions(call, options, (name) => !known.includes(name));
}

/**
 * @param {keyof WRITE_FORMS} call @param {import("../causet.js").WriteOptions} options
 * @param {(name: string) => boolean} isStray
 */
function checkOptions(call, options, isStray) {
  const form = WRITE_FORMS[call];
  if (!isObject(options)) throw new TypeError(`the options are an object, as in ${form}`);
  if ("version" in options) {
    throw new TypeError(`an entry is not an options object; pass it as ifUnchanged in ${form}`);
  }
  const stray = Object.keys(options).find(isStray);
  if (stray) throw new TypeError(`there is no option ${stray}; write ${form}`);
  const { replicas } = options;
  if (replicas !== undefined && !(Number.isSafeInteger(replicas) && replicas > 0)) {
    throw new RangeError(`replicas is an integer above 0, not ${replicas}`);
  }
}

/**
 * Refuses a bare prefix, which would be read as no options and select every key.
 * @template T
 * @param {T} options
 */
export function checkedOptions(options) {
  if (typeof options !== "object") throw new TypeError("the argument is an object: { prefix }");
  return options;
}
