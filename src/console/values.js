// Tells the kind of a value, and shows a string of the Redis port as text.

const BOX = /^\{\s*"\$[\da-f]{8}"/;
const KINDS = new Map([["{", "object"], ["[", "array"], ['"', "text"]]);

/** @param {string} byte */
function escaped(byte) {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
}

/**
 * Returns the start of the string in a box, or null for any other value. Bytes are shown as `\xff`.
 * @param {string} key @param {string} json @param {number} length
 * @returns {string | null}
 */
export function redisText(key, json, length) {
  if (!key.startsWith("redis/") || !BOX.test(json)) return null;
  const [content] = Object.values(JSON.parse(json));
  if (typeof content === "string") return content.slice(0, length);
  try {
    return atob(content.base64.slice(0, 4 * length)).replace(/[^ -~]/g, escaped).slice(0, length);
  } catch (error) {
    return null;
  }
}

/** @param {string} json */
export function kindOf(json) {
  return KINDS.get(json[0]) ?? (/^[-\d]/.test(json) ? "number" : "");
}
