// Turns a request's cookies into a session, and that session into the cookies of the response.
//
// A response never overwrites a cookie, because a parallel response may have put more into it. It
// sets a cookie under a new name, and removes only those that the new one covers.
//
// Many parallel responses would add as many cookies. Each therefore also covers and removes the
// cookie that this process last issued for the same request cookies: its *sibling*.

import { canonical, fitted, newName, parseCookies, savedOf } from "./cookie.js";
import { signedText, unsignedValue } from "./cookie.js";

/** @typedef {import("../causet.js").Session} Session */
/** @typedef {import("./cookie.js").Cookie} Cookie */
/** @typedef {{session: Session, names: string[], state: string}} Visit One request. */

/** By default, a cluster waits this long for a member that is down. */
const MAX_AGE = 10 * 24 * 3600;
/** More would make the head of the response too large for a proxy. Later responses go on. */
const REMOVALS_MAX = 8;
const SIBLINGS_MAX = 4096;
const OPTIONS = "session secret wait strict cookieName cookieDomain sameSite secure".split(" ");

/** @param {import("./index.js").CausalOptions} options */
function checked(options) {
  const stray = Object.keys(options ?? {}).find((it) => !OPTIONS.includes(it));
  if (stray) throw new TypeError(`there is no option ${stray}; there are ${OPTIONS.join(", ")}`);
  const { session, secret, wait = 5, strict = false, secure = null } = options ?? {};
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
  return { session, secrets, wait, strict, secure, ...checkedAttributes(options) };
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

/** @param {Session} session */
const stateOf = (session) => `${session.waivedUntil} ${canonical(session.save())}`;

export class CookieSessions {
  #options;
  /** @type {Map<string, {name: string, saved: string, waivedUntil: number}>} The oldest first. */
  #siblings = new Map();

  /** @param {import("./index.js").CausalOptions} options */
  constructor(options) {
    this.#options = checked(options);
    this.secrets = this.#options.secrets;
  }

  /** @param {string | null | undefined} header */
  find(header) {
    return parseCookies(header ?? "", this.#options.cookieName);
  }

  /** @param {Cookie[]} genuine @returns {Visit} */
  open(genuine) {
    const waivedUntil = Math.max(0, ...genuine.map((it) => it.waivedUntil));
    const { session: shared, wait, strict } = this.#options;
    const session = shared.another({ waitForMissing: wait, waivedUntil });
    session.preferAvailable = !strict;
    for (const cookie of genuine) session.restore(savedOf(cookie));
    return { session, names: genuine.map((it) => it.name), state: stateOf(session) };
  }

  /**
   * Returns null if the session is unchanged. Otherwise `headers` takes the signature of `signed`,
   * and returns the values of `Set-Cookie`.
   * @param {Visit} visit @param {boolean} isHttps
   */
  close(visit, isHttps) {
    if (stateOf(visit.session) === visit.state) return null;
    const { name, saved, waivedUntil, covered } = this.#issue(visit);
    const [value, attributes] = [unsignedValue(saved, waivedUntil), this.#attributes(isHttps)];
    const removals = covered.slice(0, REMOVALS_MAX).map((it) => `${it}=; Max-Age=0; ${attributes}`);
    /** @param {string} signature */
    const headers = (signature) => {
      return [`${name}=${value}.${signature}; Max-Age=${MAX_AGE}; ${attributes}`, ...removals];
    };
    return { signed: signedText(name, value), headers };
  }

  /** @param {Visit} visit */
  #issue({ session, names }) {
    const key = [...names].sort().join();
    const sibling = this.#siblings.get(key);
    const merged = session.another();
    for (const saved of [session.save(), sibling?.saved ?? "[]"]) merged.restore(saved);
    const waivedUntil = Math.max(session.waivedUntil, sibling?.waivedUntil ?? 0);
    const name = newName(this.#options.cookieName);
    const issued = { name, saved: fitted(merged.save()), waivedUntil };
    this.#siblings.delete(key);
    // Requests without a cookie may come from different browsers.
    if (key) this.#siblings.set(key, issued);
    const [oldest] = this.#siblings.keys();
    if (this.#siblings.size > SIBLINGS_MAX) this.#siblings.delete(oldest);
    return { ...issued, covered: sibling ? [sibling.name, ...names] : names };
  }

  /** @param {boolean} isHttps */
  #attributes(isHttps) {
    const { cookieDomain, sameSite, secure } = this.#options;
    const optional = [cookieDomain && `Domain=${cookieDomain}`, (secure ?? isHttps) && "Secure"];
    return ["Path=/", "HttpOnly", `SameSite=${sameSite}`, ...optional].filter(Boolean).join("; ");
  }
}
