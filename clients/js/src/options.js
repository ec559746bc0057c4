// Refuses options that a call would otherwise ignore, where that changes its effect.

import { isObject } from "./json.js";

/** Matches the names that people try for a condition, an expiry or a write concern. */
const MEANINGFUL_NAME = /^(if|ttl|expir|version|replica|(cas|ex|px|nx|xx)$)/i;

const WRITE_FORMS = {
  put: "put(key, value, { ifUnchanged, ttl, replicas, signal })",
  delete: "delete(key, { ifUnchanged, replicas, signal })",
  increment: "increment(key, amount, { id, ifUnchanged, ttl, replicas, signal })",
  updateFields: "updateFields(key, fields, { ifUnchanged, ttl, replicas, signal })",
  add: "add(key, members, { ifUnchanged, ttl, replicas, signal })",
  remove: "remove(key, members, { ifUnchanged, ttl, replicas, signal })",
  writeMany: "writeMany([{ key, value, ifUnchanged, ttl }], { ordered, replicas, signal })",
};

/** @param {keyof WRITE_FORMS} call @param {import("../causet.js").PutOptions} options */
export function checkWriteOptions(call, options) {
  const form = WRITE_FORMS[call];
  if (!isObject(options)) throw new TypeError(`the options are an object, as in ${form}`);
  if ("version" in options) {
    throw new TypeError(`an entry is not an options object; pass it as ifUnchanged in ${form}`);
  }
  const known = call === "writeMany" ? ["replicas"] : ["ifUnchanged", "ttl", "replicas"];
  const stray = Object.keys(options).find((it) => MEANINGFUL_NAME.test(it) && !known.includes(it));
  if (stray) throw new TypeError(`there is no option ${stray}; write ${form}`);
  const { replicas } = options;
  if (replicas !== undefined && !(Number.isSafeInteger(replicas) && replicas > 0)) {
    throw new RangeError(`replicas is an integer above 0, not ${replicas}`);
  }
}

/**
 * Refuses every unknown option, because an `id` by another name would count twice.
 * @param {keyof WRITE_FORMS} call @param {import("../causet.js").PutOptions} options
 */
export function checkPatchOptions(call, options) {
  checkWriteOptions(call, options);
  const known = ["ifUnchanged", "ttl", "replicas", "signal", call === "increment" && "id"];
  const stray = Object.keys(options).find((it) => !known.includes(it));
  if (stray) throw new TypeError(`there is no option ${stray}; write ${WRITE_FORMS[call]}`);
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
