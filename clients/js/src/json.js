// Encodes and decodes values and metadata without loss.
//
// `JSON.parse` rounds large integers, and `JSON.stringify` drops or replaces what JSON lacks. Both
// would change a value without a word.

import { Undecodable } from "./errors.js";

/** @typedef {import("../causet.js").Json} Json */

/** A node accepts no deeper value. The limit also ends the encoding of a cycle. */
const DEPTH_MAX = 128;
/** Matches every text with a number that is an unsafe integer or out of range, and a few more. */
const SUSPECT_NUMBER = /\d{16}|\d[eE]\+?\d{3}/;
/** A pair of surrogates is one code point, so only half of a pair matches. */
const LONE_SURROGATE = /\p{Surrogate}/u;

export class RawJson {
  /** @param {string} text */
  constructor(text) {
    JSON.parse(wellFormed(text, "raw JSON"));
    this.text = text;
    Object.freeze(this);
  }
}

/**
 * Returns a string that UTF-8 can represent, or throws.
 * @param {unknown} text @param {string} what
 */
export function wellFormed(text, what) {
  if (typeof text !== "string") throw new TypeError(`${what} is a string, not ${typeof text}`);
  if (LONE_SURROGATE.test(text)) throw new TypeError(`${what} has a lone surrogate`);
  return text;
}

/** @param {unknown} value @returns {value is Record<string, any>} */
export function isObject(value) {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** @param {string} text @returns {Record<string, any> | null} */
export function parseObject(text) {
  try {
    const parsed = JSON.parse(text);
    return isObject(parsed) ? parsed : null;
  } catch {
    return null;
  }
}

/** @param {any} value @param {string} path @returns {string} */
export function encode(value, path = "value", depth = 0) {
  if (depth > DEPTH_MAX) {
    throw new TypeError(`the value is circular, or nested more than ${DEPTH_MAX} levels deep`);
  }
  if (value instanceof RawJson) return value.text;
  if (typeof value === "bigint") return String(value);
  if (value === null || ["string", "boolean"].includes(typeof value)) return JSON.stringify(value);
  if (Number.isFinite(value)) {
    // Plain digits would claim an exactness that the number lacks, and come back as a bigint.
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
  }
  const isInvalidDate = value instanceof Date && Number.isNaN(value.getTime());
  if (typeof value?.toJSON === "function" && !isInvalidDate) {
    return encode(value.toJSON(), path, depth + 1);
  }
  if (Array.isArray(value)) {
    return `[${Array.from(value, (item, at) => encode(item, `${path}[${at}]`, depth + 1))}]`;
  }
  if (isObject(value)) {
    const member = (/** @type {string} */ name) =>
      `${JSON.stringify(name)}:${encode(value[name], `${path}.${name}`, depth + 1)}`;
    return `{${Object.keys(value).map(member)}}`;
  }
  const isNamed = value === undefined || typeof value === "number" || isInvalidDate;
  const what = isNamed ? String(value) : `a ${value.constructor?.name}`;
  throw new TypeError(`${path} is ${what}, which JSON cannot represent`);
}

/**
 * Decodes valid JSON without padding. Throws a `RangeError` if a number is out of range.
 * @param {string} text @returns {Json}
 */
export function decode(text) {
  if (text[0] === '"' || !SUSPECT_NUMBER.test(text)) return JSON.parse(text);
  if (text[0] === "[") return parts(text).map(decode);
  if (text[0] === "{") {
    return Object.fromEntries([...memberTexts(text)].map(([name, it]) => [name, decode(it)]));
  }
  const number = Number(text);
  if (!Number.isFinite(number)) throw new RangeError("number out of range");
  return Number.isSafeInteger(number) || /[.eE]/.test(text) ? number : BigInt(text);
}

/**
 * Splits a valid array into the texts of its items, or an object into those of names and values.
 * @param {string} text
 */
export function parts(text) {
  const found = [];
  const marks = /["[\]{},:]/g;
  let [depth, start] = [0, 0];
  for (let mark = marks.exec(text); mark; mark = marks.exec(text)) {
    if (mark[0] === '"') {
      marks.lastIndex = stringEnd(text, mark.index);
    } else if ("[{".includes(mark[0])) {
      if (depth++ === 0) start = marks.lastIndex;
    } else if ("]}".includes(mark[0]) ? --depth === 0 : depth === 1) {
      found.push(text.slice(start, mark.index).trim());
      start = marks.lastIndex;
    }
  }
  return found[0] ? found : [];
}

/**
 * Returns the position after the JSON string that opens at `start`. A regular expression would
 * overflow the stack on a string of some megabytes.
 * @param {string} text @param {number} start
 */
function stringEnd(text, start) {
  for (let quote = text.indexOf('"', start + 1); ; quote = text.indexOf('"', quote + 1)) {
    let backslashes = 0;
    while (text[quote - backslashes - 1] === "\\") backslashes++;
    if (backslashes % 2 === 0) return quote + 1;
  }
}

/** @param {string} text A valid object. @returns {Map<string, string>} */
export function memberTexts(text) {
  const [texts, members] = [parts(text), new Map()];
  for (let at = 0; at < texts.length; at += 2) members.set(JSON.parse(texts[at]), texts[at + 1]);
  return members;
}

/**
 * Adds `text` and `value` to an entry, item or event. A value that cannot be decoded throws only
 * when it is read, so it takes neither a list nor a watch with it.
 * @template {{key: string}} T
 * @param {T} target @param {string} text
 * @returns {T & import("../causet.js").Content}
 */
export function withContent(target, text) {
  try {
    return { ...target, value: decode(text), text };
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    const reason = error.message;
    const get = () => {
      throw new Undecodable(target.key, reason);
    };
    // The property is not enumerable, so that copying or printing the object does not throw.
    const content = { ...target, value: null, text };
    return Object.defineProperty(content, "value", { get, enumerable: false });
  }
}

/**
 * Spells metadata so that a header can carry it: on one line, and in ASCII.
 * @param {unknown} metadata
 */
export function tokenOf(metadata) {
  const escape = (/** @type {string} */ it) =>
    `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return encode(metadata, "metadata").replace(/[^ -~]/g, escape);
}
