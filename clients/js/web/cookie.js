// The format of the cookie, which clients/cookie.md specifies. It computes no signature.

/**
 * @typedef {object} Cookie One that has the right form. Its signature is not yet verified.
 * @property {string} name
 * @property {number} waivedUntil
 * @property {string} payload
 * @property {string} signed The text that the signature covers.
 * @property {string} signature
 */

export const SIGNATURE_BYTES = 16;
/** The cookie then has about 3,100 bytes. A proxy may limit the head of a response to 4 KiB. */
const SAVED_MAX_BYTES = 2250;
const FORM = /^(([^=]+)\.[\w-]{8})=(1\.(\d{1,16})\.([\w-]+))\.([\w-]{22})$/;

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
  const standard = btoa(String.fromCharCode(...bytes));
  return standard.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** @param {Cookie} cookie */
export function savedOf({ payload }) {
  const bytes = atob(payload.replaceAll("-", "+").replaceAll("_", "/"));
  return new TextDecoder().decode(Uint8Array.from(bytes, (it) => it.charCodeAt(0)));
}

/**
 * Compares two signatures, in a time that does not depend on their contents.
 * @param {string} expected @param {string} given
 */
export function isSame(expected, given) {
  let difference = expected.length ^ given.length;
  for (let at = 0; at < expected.length; at++) {
    difference |= expected.charCodeAt(at) ^ given.charCodeAt(at);
  }
  return difference === 0;
}

/** @param {string} name @param {string} value The value without its signature. */
export const signedText = (name, value) => `causet-cookie:${name}=${value}`;

/** @param {string} header @param {string} prefix @returns {Cookie[]} */
export function parseCookies(header, prefix) {
  // Some runtimes join several `Cookie` headers with commas.
  return header.split(/[;,]/).flatMap((pair) => {
    const [, name, start, value, waived, payload, signature] = FORM.exec(pair.trim()) ?? [];
    if (start !== prefix) return [];
    const signed = signedText(name, value);
    return [{ name, waivedUntil: Number(waived), payload, signed, signature }];
  });
}

/**
 * Returns the bytes that a cookie with this unsigned value takes in a `Cookie` header.
 * @param {string} prefix @param {string} value
 */
export const sizeOf = (prefix, value) => `${prefix}.12345678=${value}.; `.length + 22;

/** @param {string} saved @param {number} waivedUntil */
export function unsignedValue(saved, waivedUntil) {
  return `1.${waivedUntil}.${toBase64(new TextEncoder().encode(saved))}`;
}

/**
 * Returns a text that is equal for saved sessions with equal dependencies.
 * @param {string} saved
 */
export function canonical(saved) {
  /** @param {string} _ @param {any} value */
  const sorted = (_, value) => {
    if (value?.constructor !== Object) return value;
    return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
  };
  // `read` identifies the key of the last response, and is no dependency.
  const tokens = JSON.parse(saved).map((/** @type {object} */ it) => ({ ...it, read: undefined }));
  return JSON.stringify(tokens, sorted);
}

/**
 * Returns the saved session, or as many of its newest entries as fit into a cookie.
 * @param {string} saved
 */
export function fitted(saved) {
  if (saved.length <= SAVED_MAX_BYTES) return saved;
  console.warn("causet: a session does not fit into its cookie, which omits the oldest writes");
  /** @type {any[]} */
  const tokens = JSON.parse(saved);
  const known = tokens.find((it) => it.clocks?.constructor === Object);
  if (!known) return "[]";
  const entries = Object.entries(known.clocks).flatMap(([range, writers]) => {
    return Object.entries(writers).map(([writer, last]) => ({ range, writer, last }));
  });
  /** @type {Record<string, Record<string, number>>} */
  const clocks = {};
  const text = () => JSON.stringify([{ stamp: known.stamp, base: known.base, clocks }]);
  let fitting = text();
  for (const { range, writer, last } of entries.sort((a, b) => b.last - a.last)) {
    (clocks[range] ??= {})[writer] = last;
    if (text().length > SAVED_MAX_BYTES) break;
    fitting = text();
  }
  return fitting;
}
