// Encodes the writes of a request, and decodes the results of a batch.

import { Incomplete } from "./errors.js";
import { decode, encode, isObject, memberTexts, parseObject, parts } from "./json.js";
import { tokenOf, wellFormed, withContent } from "./json.js";

/** @typedef {import("./answer.js").Answer} Answer */

const WRITE_MEMBERS = ["key", "value", "ttl", "ifUnchanged", "delete"];

/** @param {import("../causet.js").DeleteOptions["ifUnchanged"]} known */
export function conditionField(known) {
  if (known === undefined) return "";
  if (known === null) return '"if-unchanged":null,';
  const version = typeof known === "string" ? known : known.version;
  if (!parseObject(version)) throw new TypeError("ifUnchanged is an entry, a version or null");
  return `"if-unchanged":${version},`;
}

/** @param {unknown} value @param {number | null} ttl */
export function valueFields(value, ttl = null) {
  return `"value":${encode(value)},${ttl === null ? "" : `"ttl":${encode(ttl, "ttl")},`}`;
}

/** @param {import("../causet.js").Write} write */
export function encodeWrite(write) {
  const isKnown = isObject(write) && Object.keys(write).every((it) => WRITE_MEMBERS.includes(it));
  if (!isKnown || (write.delete && (write.value !== undefined || write.ttl !== undefined))) {
    const forms = "{ key, value, ttl, ifUnchanged } or { key, delete: true, ifUnchanged }";
    throw new TypeError(`a write is ${forms}`);
  }
  const content = write.delete ? '"delete":true,' : valueFields(write.value, write.ttl);
  const key = JSON.stringify(wellFormed(write.key, "a key"));
  return `{${content}${conditionField(write.ifUnchanged)}"key":${key}}`;
}

/** @param {Answer} answer @returns {Map<string, import("../causet.js").Entry | null>} */
export function entriesOf({ texts, members }) {
  const entries = new Map();
  for (const [at, result] of parts(texts.get("results") ?? "[]").map(memberTexts).entries()) {
    const [{ key, ttl = null }, text] = [members.results[at], result.get("value")];
    const version = tokenOf(decode(result.get("version") ?? "null"));
    entries.set(key, text ? withContent({ key, version, ttl }, text) : null);
  }
  return entries;
}

/**
 * Throws `Incomplete` if a write has failed.
 * @param {Answer} answer @returns {import("../causet.js").WriteResult[]}
 */
export function resultsOf({ members }) {
  const results = members.results.map((/** @type {any} */ it) => ({
    key: it.key,
    status: it.status,
    version: it.version ? tokenOf(it.version) : null,
    error: it.error ?? null,
    happened: it.status < 300 ? "yes" : it.detail ? "maybe" : "no",
  }));
  if (!members.complete) throw new Incomplete(results);
  return results;
}
