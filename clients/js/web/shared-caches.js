// Reads and changes the headers by which a response invites a shared cache to store it
// (RFC 9111 §3).

const DIRECTIVE = /([^\s,="]+)(?:\s*=\s*("[^"]*"|[^\s,]*))?/g;

/** A CDN obeys these in place of `Cache-Control` (RFC 9213). */
const TARGETED = [
  "cdn-cache-control",
  "akamai-cache-control",
  "cloudflare-cdn-cache-control",
  "netlify-cdn-cache-control",
  "vercel-cdn-cache-control",
  "surrogate-control",
];

/**
 * Returns the headers that would keep a response out of shared caches. There are none if it invites
 * no such cache.
 * @param {(name: string) => string} header @returns {string[][]} Pairs of a name and a value.
 */
export function privateHeaders(header) {
  const cacheControl = header("cache-control");
  const inviting = TARGETED.filter((name) => invitesSharedCaching(header(name), ""));
  if (inviting.length === 0 && !invitesSharedCaching(cacheControl, header("expires"))) return [];
  const unstored = inviting.map((name) => [name, madeUnstored(header(name))]);
  return [["Cache-Control", madePrivate(cacheControl)], ...unstored];
}

/** @param {string} cacheControl @param {string} expires */
function invitesSharedCaching(cacheControl, expires) {
  const found = [...cacheControl.toLowerCase().matchAll(DIRECTIVE)];
  // `private` with a list of fields leaves the rest of the response to a shared cache.
  if (found.some(([whole]) => ["private", "no-store"].includes(whole))) return false;
  const invites = (/** @type {string[]} */ [, name, argument]) =>
    name === "max-age" ? /^"?0*[1-9]\d*"?$/.test(argument) : ["public", "s-maxage"].includes(name);
  // `Date.parse` would take a bare number, which means "expired", for a year.
  return found.some(invites) || (/\d:\d/.test(expires) && Date.parse(expires) > Date.now());
}

/** @param {string} cacheControl */
function madePrivate(cacheControl) {
  const found = [...cacheControl.matchAll(DIRECTIVE)];
  const kept = found.filter(([, name]) => !/^(public|s-maxage|private)$/i.test(name));
  return ["private", ...kept.map(([whole]) => whole)].join(", ");
}

/**
 * Keeps the directives that do not concern storing, such as the one that turns on ESI.
 * @param {string} directives
 */
function madeUnstored(directives) {
  const found = [...directives.matchAll(DIRECTIVE)];
  const kept = found.filter(([, name]) => !/^(public|s-maxage|max-age)$/i.test(name));
  return ["no-store", ...kept.map(([whole]) => whole)].join(", ");
}
