// Turns a request's cookies into a session, and that session into the cookies of the response.
//
// clients/cookie.md has the rules. A response sets a cookie only if that protects a write,
// and removes only those that its new one covers.
//
// The parallel responses of one process to one browser are *siblings*. The cookie of one that has
// written covers those of the earlier ones, and avoids their names.

import { CookieNames } from "./cookie-names.js";
import { canonical, fitted, parseCookies, savedOf } from "./cookie.js";
import { signedText, sizeOf, unsignedValue } from "./cookie.js";
import { privateHeaders } from "./shared-caches.js";

/** @typedef {import("../causet.js").Session} Session */
/** @typedef {import("./cookie.js").Cookie} Cookie */
/** @typedef {{saved: string, waivedUntil: number}} State The dependencies of a session. */

/**
 * @typedef {object} Visit One request.
 * @property {Session} session
 * @property {string} header Its `Cookie` header.
 * @property {Cookie[]} cookies The genuine ones.
 * @property {State} state That of the session at the start.
 */

/** By default, a cluster waits this long for a member that is down. */
const MAX_AGE = 10 * 24 * 3600;
/** A proxy may limit the head of a response to 4 KiB. Later responses go on with the removals. */
const HEADERS_MAX_BYTES = 3700;
const REMOVALS_BYTES = 2000;
const SIBLINGS_MAX = 4096;
const ATTRIBUTES = ["cookieName", "cookieDomain", "sameSite", "secure"];
const OPTIONS = ["session", "secret", "wait", "strict", "exempt", ...ATTRIBUTES];

/** @param {import("./index.js").CausalOptions} options */
function checked(options) {
  const stray = Object.keys(options ?? {}).find((it) => !OPTIONS.includes(it));
  if (stray) throw new TypeError(`there is no option ${stray}; there are ${OPTIONS.join(", ")}`);
  const { session, secret, wait = 5, strict = false, secure = null } = options ?? {};
  const exempt = options?.exempt ?? [];
  if (typeof session?.another !== "function") throw new TypeError("session is a Session");
  const secrets = [secret].flat();
  if (secrets.length === 0 || !secrets.every((it) => it && typeof it === "string")) {
    throw new TypeError("secret is a text that is not empty, or a list of such texts");
  }
  if (typeof wait !== "number" || !(wait >= 0)) {
    throw new RangeError(`wait is a number of seconds, not ${JSON.stringify(wait)}`);
  }
  if (typeof strict !== "boolean" || (secure !== null && typeof secure !== "boolean")) {
    throw new TypeError("strict and secure are true or false");
  }
  if (!Array.isArray(exempt) || !exempt.every((it) => String(it).startsWith("/"))) {
    throw new TypeError("exempt is a list of paths that start with /");
  }
  return { session, secrets, wait, strict, secure, exempt, ...checkedAttributes(options) };
}

/** @param {import("./index.js").CausalOptions} options */
function checkedAttributes({ cookieName = "causet", cookieDomain, sameSite = "Lax" }) {
  if (!/^[\w-]+$/.test(cookieName)) throw new TypeError("cookieName has letters, digits, _ and -");
  if (cookieDomain && !/^[\w.-]+$/.test(cookieDomain)) {
    throw new TypeError("cookieDomain is a host name, without a scheme or a port");
  }
  if (!/^(lax|strict|none)$/i.test(sameSite)) throw new TypeError("sameSite is Lax, Strict or None");
  return { cookieName, cookieDomain, sameSite };
}

/** @param {Session} session @returns {State} */
const stateOf = (session) => ({ saved: session.save(), waivedUntil: session.waivedUntil });

/**
 * Returns the timestamp of each writer's last write. Metadata of an unknown shape is one entry.
 * @param {State} state @returns {Map<string, number>}
 */
function entriesOf({ saved }) {
  const entries = JSON.parse(saved).flatMap((/** @type {any} */ token) => {
    if (token.clocks?.constructor !== Object) return [[JSON.stringify(token), Infinity]];
    return Object.entries(token.clocks).flatMap(([range, writers]) => {
      return Object.entries(writers ?? {}).map(([writer, last]) => [`${range} ${writer}`, last]);
    });
  });
  return new Map(entries);
}

/**
 * True if `after` has a write that `before` lacks, and that not all replicas may have.
 * @param {State} before @param {State} after
 */
function namesMore(before, after) {
  const known = entriesOf(before);
  return [...entriesOf(after)].some(([writer, last]) => last > (known.get(writer) ?? 0));
}

/**
 * True if the cookie must record a wait, so that the next request does not repeat it.
 * @param {State} before @param {State} after
 */
function hasWaitedInVain(before, after) {
  if (after.waivedUntil <= before.waivedUntil) return false;
  const isNew = [...entriesOf(before).values()].some((last) => last > before.waivedUntil);
  return isNew || before.waivedUntil === 0;
}

export class CookieSessions {
  #options;
  #names;
  /** @type {Map<string, {latest: State, names: string[]}>} The oldest first. */
  #siblings = new Map();

  /** @param {import("./index.js").CausalOptions} options */
  constructor(options) {
    this.#options = checked(options);
    this.#names = new CookieNames(this.#options.cookieName);
    this.secrets = this.#options.secrets;
  }

  /** @param {string} header */
  find(header) {
    return parseCookies(header, this.#options.cookieName);
  }

  /** @param {string} path */
  isExempt(path) {
    return this.#options.exempt.some((start) => path.startsWith(start));
  }

  /** @param {string} header @param {Cookie[]} cookies The genuine ones. @returns {Visit} */
  open(header, cookies) {
    const waivedUntil = Math.max(0, ...cookies.map((it) => it.waivedUntil));
    const { session: shared, wait, strict } = this.#options;
    const session = shared.another({ waitForMissing: wait, waivedUntil, failsFast: true });
    session.preferAvailable = !strict;
    for (const cookie of cookies) session.restore(savedOf(cookie));
    return { session, header, cookies, state: stateOf(session) };
  }

  /**
   * Returns null if the response needs no change. Otherwise `headers` takes the signature of
   * `signed`, and returns the values of `Set-Cookie`. `replaced` has other headers to set.
   * @param {Visit} visit @param {boolean} isHttps
   * @param {(name: string) => string} header Returns a header of the response, or an empty text.
   */
  close(visit, isHttps, header) {
    const [{ session, state: before }, state] = [visit, stateOf(visit.session)];
    if (state.saved === before.saved && state.waivedUntil === before.waivedUntil) return null;
    const hasWritten = session.hasWritten || hasWaitedInVain(before, state);
    const isNew = this.#options.strict
      ? canonical(state.saved) !== canonical(before.saved)
      : namesMore(before, state);
    if (!hasWritten && !isNew && !session.report.lost) return null;
    const replaced = privateHeaders(header);
    if (replaced.length > 0 && !hasWritten) return null;
    const { name, value } = hasWritten ? this.#issueWrite(visit, state) : this.#issue(visit, state);
    // A parallel response may have written under the name of one of the request's cookies.
    const kept = hasWritten ? [name] : [name, ...this.#names.ofWrites];
    const covered = visit.cookies.map((it) => it.name).filter((it) => !kept.includes(it));
    const attributes = this.#attributes(isHttps);
    /** @param {string} signature */
    const headers = (signature) => {
      const cookie = `${name}=${value}.${signature}; Max-Age=${MAX_AGE}; ${attributes}`;
      const removals = covered.map((it) => `${it}=; Max-Age=0; ${attributes}`);
      const room = Math.min(REMOVALS_BYTES, HEADERS_MAX_BYTES - cookie.length);
      const count = Math.max(1, room / `Set-Cookie: ${removals[0]}\r\n`.length);
      return [cookie, ...removals.slice(0, count)];
    };
    return { signed: signedText(name, value), headers, replaced };
  }

  /** @param {Visit} visit @param {State} state @param {string[]} taken */
  #issue(visit, state, hasWritten = false, taken = []) {
    const value = unsignedValue(fitted(canonical(state.saved)), state.waivedUntil);
    const size = sizeOf(this.#options.cookieName, value);
    // The header may also have cookies with these names that another secret has signed.
    return { name: this.#names.draw(hasWritten, size, visit.header, taken), value };
  }

  /** @param {Visit} visit @param {State} state */
  #issueWrite(visit, state) {
    const key = visit.cookies.map((it) => it.signature).sort().join();
    const { latest, names } = this.#siblings.get(key) ?? { latest: state, names: [] };
    // Requests without a cookie may come from different browsers, so they share only names.
    const earlier = key ? latest : state;
    const waivedUntil = Math.max(state.waivedUntil, earlier.waivedUntil);
    const merged = visit.session.another({ waivedUntil });
    for (const { saved } of [state, earlier]) merged.restore(saved);
    const cookie = this.#issue(visit, stateOf(merged), true, names);
    const taken = names.includes(cookie.name) ? [] : names;
    this.#siblings.delete(key);
    this.#siblings.set(key, { latest: stateOf(merged), names: [...taken, cookie.name] });
    const [oldest] = this.#siblings.keys();
    if (this.#siblings.size > SIBLINGS_MAX) this.#siblings.delete(oldest);
    return cookie;
  }

  /** @param {boolean} isHttps */
  #attributes(isHttps) {
    const { cookieDomain, sameSite, secure } = this.#options;
    const optional = [cookieDomain && `Domain=${cookieDomain}`, (secure ?? isHttps) && "Secure"];
    return ["Path=/", "HttpOnly", `SameSite=${sameSite}`, ...optional].filter(Boolean).join("; ");
  }
}
