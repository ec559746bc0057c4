// Formats figures for display. An unknown figure becomes a dash.

const UNKNOWN = "–";
const NUMBERS = new Intl.NumberFormat("en");

/** @param {number} number */
function rounded(number) {
  return NUMBERS.format(Number(number.toFixed(number < 10 ? 1 : 0)));
}

/** @param {number | null} number */
export function count(number) {
  return number === null ? UNKNOWN : NUMBERS.format(Math.round(number));
}

/** @param {number} number @param {string} noun */
export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/** @param {number | null} number */
export function bytes(number) {
  if (number === null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, number)) / 10));
  return `${rounded(number / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number | null} seconds */
export function duration(seconds) {
  if (seconds === null) return UNKNOWN;
  if (seconds < 1) return `${rounded(seconds * 1000)} ms`;
  if (seconds < 120) return `${rounded(seconds)} s`;
  if (seconds < 7200) return `${count(seconds / 60)} min`;
  if (seconds < 172800) return `${count(seconds / 3600)} h`;
  return `${count(seconds / 86400)} days`;
}

/** @param {number} seconds A figure that is only accurate to a second. */
export function age(seconds) {
  return seconds < 1 ? "<1 s" : duration(Math.round(seconds));
}

/**
 * Returns the local time of day of a write.
 * @param {number} timestamp ms × 1,024 + counter
 */
export function timeOfDay(timestamp) {
  const date = new Date(Math.floor(timestamp / 1024));
  return `${date.toTimeString().slice(0, 8)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}

/**
 * Capitalizes a phrase, unless it starts with a host name or a command.
 * @param {string} text
 */
export function sentence(text) {
  return text.replace(/^(?!causet )[a-z](?=[a-z]*[ ,])/, (letter) => letter.toUpperCase());
}

/** Orders names such as `s2` and `s10` by their numbers. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Returns a function that shortens addresses to the part in which they differ.
 * @param {string[]} addresses
 * @returns {(address: string) => string}
 */
export function shortener(addresses) {
  /** @param {string} address */
  const host = (address) => address.slice(0, address.lastIndexOf(":"));
  /** @type {Array<(address: string) => string>} */
  const forms = [
    (address) => (/^[a-z]/.test(address) ? host(address).split(".")[0] : host(address)),
    (address) => address.slice(address.lastIndexOf(":")),
  ];
  const form = forms.find((it) => new Set(addresses.map(it)).size === addresses.length);
  return (address) => (form && addresses.includes(address) ? form(address) : address);
}
