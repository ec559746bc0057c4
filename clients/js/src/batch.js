// Encodes the writes of a request, and decodes the results of a batch.

import { decode, encode, isObject, memberTexts, parseObject, parts } from "./json.js";
import { tokenOf, wellFormed, withContent } from "./json.js";
import { incrementFields, memberFields, objectFields } from "./patch.js";

/** @typedef {import("./answer.js").Answer} Answer */

/** The members of each kind of write, besides `key` and `ifUnchanged`. A touch has `expire`. */
const WRITE_KINDS = [
  ["value", "ttl"],
  ["delete", "force"],
  ["increment", "id", "ttl", "expire", "ifExists"],
  ["fields", "ttl", "expire", "ifExists"],
  ["add", "remove", "ttl", "expire", "ifExists"],
];

/** @param {import("../causet.js").WriteOptions["ifUnchanged"]} known */
export function conditionField(known) {
  if (known === undefined) return "";
  if (known === null) return '"if-unchanged":null,';
  const version = typeof known === "string" ? known : known.version;
  if (!parseObject(version)) throw new TypeError("ifUnchanged is an entry, a version or null");
  return `"if-unchanged":${version},`;
}

/** @param {number | null} ttl */
export function ttlField(ttl = null) {
  return ttl === null ? "" : `"ttl":${encode(ttl, "ttl")},`;
}

/** @param {number | null} ttl */
export function expireField(ttl) {
  return `"expire":${encode(ttl, "the time until expiry")},`;
}

/** @param {import("../causet.js").PatchOptions} options */
export function patchOptionFields({ ttl, expire, ifExists }) {
  const deadline = expire === undefined ? "" : expireField(expire);
  return ttlField(ttl) + deadline + (ifExists ? '"if-exists":true,' : "");
}

/** @param {boolean | null | undefined} force */
export function forceField(force) {
  return force ? '"force":true,' : "";
}

/** @param {unknown} value */
export function valueField(value) {
  return `"value":${encode(value)},`;
}

/** @param {Record<string, any>} write */
function hasOneKind(write) {
  const known = ["key", "ifUnchanged", ...WRITE_KINDS.flat()];
  if (!Object.keys(write).every((name) => known.includes(name))) return false;
  const isGiven = (/** @type {string} */ name) =>
    name === "delete" ? write[name] : write[name] !== undefined;
  const given = WRITE_KINDS.flat().filter(isGiven);
  return WRITE_KINDS.some((kind) => given.every((name) => kind.includes(name)));
}

/** @param {import("../causet.js").Write} write */
function contentFields(write) {
  const { value, increment, id, fields, add, remove } = write;
  if (write.delete) return `"delete":true,${forceField(write.force)}`;
  if (increment !== undefined || id !== undefined) return incrementFields(increment, id);
  if (fields !== undefined) return objectFields(fields);
  if (add !== undefined || remove !== undefined) {
    return memberFields("add", add ?? []) + memberFields("remove", remove ?? []);
  }
  return write.expire === undefined ? valueField(value) : "";
}

/** @param {import("../causet.js").Write} write */
export function encodeWrite(write) {
  if (!isObject(write) || !hasOneKind(write)) {
    const forms = "{ key, value, ttl, ifUnchanged } or { key, delete: true, force, ifUnchanged }";
    const patches = "increment and id, fields, or add and remove, and may have expire and ifExists";
    throw new TypeError(`a write is ${forms}; in place of value, a patch has ${patches}`);
  }
  const content = contentFields(write) + patchOptionFields(write);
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
 * Gives a forced delete of an absent key the status of a plain one.
 * @param {number} status @param {{result?: unknown}} members
 */
export function statusOf(status, { result }) {
  return result === "absent" ? 404 : status;
}

/** @param {{status: number, detail?: string}} result @returns {import("../causet.js").Happened} */
function happenedOf({ status, detail }) {
  if (status < 300) return "yes";
  return status === 503 && detail ? "maybe" : "no";
}

/** @param {Answer} answer @returns {import("../causet.js").WriteResult[]} */
export function resultsOf({ texts }) {
  const exact = /** @type {any[]} */ (decode(texts.get("results") ?? "[]"));
  for (const result of exact) result.status = statusOf(result.status, result);
  return exact.map((it) => ({
    key: it.key,
    status: it.status,
    version: it.version ? tokenOf(it.version) : null,
    error: it.error ?? null,
    happened: happenedOf(it),
    value: it.status < 300 ? (it.value ?? null) : null,
    detail: it.detail ?? null,
    ttl: it.ttl ?? null,
  }));
}
