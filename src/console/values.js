// Tells the kind of a value, and shows a value of the Redis port as a Redis user knows it.

import { inScoreOrder, scoredMembers } from "./collections.js";

const BOX = /^\{\s*"\$[\da-f]{8}"/;
const KINDS = new Map([["{", "object"], ["[", "array"], ['"', "text"]]);
/** In a name, the byte B is the character U+EF00+B if it is not UTF-8, or is a leading `$`. */
const ESCAPE = /[\uef00-\uefff]/g;

/** @param {string} character */
function escaped(character) {
  const byte = character.charCodeAt(0) % 256;
  return byte === 0x24 ? "$" : `\\x${byte.toString(16).padStart(2, "0")}`;
}

/**
 * Returns a string, a field's value or an element as text.
 * @param {any} content
 */
function bytesText(content) {
  if (typeof content === "string") return content.replace(ESCAPE, escaped);
  try {
    return atob(content.base64).replace(/[^ -~]/g, escaped);
  } catch {
    return JSON.stringify(content);
  }
}

/** @param {string} json */
export function isBox(json) {
  return BOX.test(json);
}

/**
 * Returns the parts of a collection as text, in the order in which Redis lists them.
 * @param {string} key @param {string} json @param {any} value
 * @returns {string[]}
 */
function partTexts(key, json, value) {
  const members = scoredMembers(key, json);
  if (members) return inScoreOrder(members).map((it) => `${bytesText(it.member)} (${it.score})`);
  if (Array.isArray(value)) return value.map(bytesText);
  if ("last-id" in value && Array.isArray(value.entries)) {
    return value.entries.map((/** @type {any} */ it) => [it].flat(2).map(bytesText).join(" "));
  }
  return Object.entries(value).map(([name, it]) => `${bytesText(name)}: ${bytesText(it)}`);
}

/**
 * Returns the value of a Redis key as text, or null for any other key. Bytes are shown as `\xff`.
 * @param {string} key @param {string} json
 * @returns {string | null}
 */
export function redisText(key, json) {
  if (!key.startsWith("redis/")) return null;
  const value = JSON.parse(json);
  if (typeof value === "string") return value;
  // Parsing would round a large integer.
  if (typeof value !== "object" || value === null) return json;
  return isBox(json) ? bytesText(Object.values(value)[0]) : partTexts(key, json, value).join(", ");
}

/** @param {string} json */
export function kindOf(json) {
  return KINDS.get(json[0]) ?? (/^[-\d]/.test(json) ? "number" : "");
}
