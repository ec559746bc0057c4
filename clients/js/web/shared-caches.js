// Reads and changes the headers by which a response invites a shared cache to store it
// (RFC 9111 §3).

const DIRECTIVE = /([^\s,="]+)(?:\s*=\s*("[^"]*"|[^\s,]*))?/g;

/** @param {string} cacheControl @param {string} expires */
export function invitesSharedCaching(cacheControl, expires) {
  const found = [...cacheControl.toLowerCase().matchAll(DIRECTIVE)];
  // `private` with a list of fields leaves the rest of the response to a shared cache.
  if (found.some(([whole]) => ["private", "no-store"].includes(whole))) return false;
  const invites = (/** @type {string[]} */ [, name, argument]) =>
    name === "max-age" ? /^"?0*[1-9]\d*"?$/.test(argument) : ["public", "s-maxage"].includes(name);
  // `Date.parse` would take a bare number, which means "expired", for a year.
  return found.some(invites) || (/\d:\d/.test(expires) && Date.parse(expires) > Date.now());
}

/** @param {string} cacheControl */
export function madePrivate(cacheControl) {
  const found = [...cacheControl.matchAll(DIRECTIVE)];
  const kept = found.filter(([, name]) => !/^(public|s-maxage|private)$/i.test(name));
  return ["private", ...kept.map(([whole]) => whole)].join(", ");
}
