// Checks and encodes patches: the changes of counters, fields and sets.

import { encode, isObject, wellFormed } from "./json.js";

/** @param {unknown} amount @param {unknown} id */
export function incrementFields(amount, id = null) {
  if (typeof amount !== "bigint" && typeof amount !== "number") {
    throw new TypeError(`the amount is a number or a bigint, not ${typeof amount}`);
  }
  const isExact = typeof amount === "bigint" || Number.isSafeInteger(amount);
  if (!isExact || BigInt.asIntN(64, BigInt(amount)) !== BigInt(amount)) {
    throw new RangeError(`the amount is a safe integer or a bigint of 64 bits, not ${amount}`);
  }
  const name = id === null ? "" : `"id":${JSON.stringify(wellFormed(id, "id"))},`;
  return `"increment":${amount},${name}`;
}

/** @param {unknown} fields */
export function objectFields(fields) {
  const text = isObject(fields) ? encode(fields, "fields") : "";
  if (!text.trimStart().startsWith("{")) throw new TypeError("the fields are a plain object");
  return `"fields":${text},`;
}

/** @param {"add" | "remove"} change @param {Iterable<string>} members */
export function memberFields(change, members) {
  // A string is iterable too, and would add each of its characters.
  if (typeof members === "string") throw new TypeError("the members are an array, not a string");
  return `"${change}":${JSON.stringify([...members].map((it) => wellFormed(it, "a member")))},`;
}

/**
 * True for an increment that a retry would repeat.
 * @param {{increment?: unknown, id?: unknown}} write
 */
export function mayCountTwice({ increment, id = null }) {
  return increment !== undefined && id === null;
}
