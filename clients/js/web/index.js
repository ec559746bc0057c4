// Middleware that gives each request its user's session. index.d.ts documents the interface.
//
// Node.js writes a response's head synchronously, so its middleware signs with `node:crypto`. Fetch
// handlers use Web Crypto, which every runtime has.
//
// SPDX-License-Identifier: MIT OR Apache-2.0

import { CookieSessions } from "./cookie-sessions.js";
import { SIGNATURE_BYTES, isSame, toBase64 } from "./cookie.js";

/** @typedef {import("./index.js").CausalOptions} CausalOptions */

/** @param {string | null | undefined} forwardedProto */
const cameByHttps = (forwardedProto) => /^\s*https\b/i.test(forwardedProto ?? "");

/** @type {typeof import("./index.js").causalMiddleware} */
export function causalMiddleware(options) {
  const sessions = new CookieSessions(options);
  const nodeCrypto = Reflect.get(globalThis, "process")?.getBuiltinModule?.("node:crypto");
  if (!nodeCrypto) throw new TypeError("causalMiddleware needs Node.js 20.16; see causalHandler");
  const sign = (/** @type {string} */ secret, /** @type {string} */ text) => {
    const digest = nodeCrypto.createHmac("sha256", secret).update(text).digest();
    return toBase64(digest.subarray(0, SIGNATURE_BYTES));
  };
  return (req, res, next) => {
    const cookies = sessions.find(req.headers.cookie).filter(({ signed, signature }) => {
      return sessions.secrets.some((secret) => isSame(sign(secret, signed), signature));
    });
    const visit = sessions.open(cookies);
    const isHttps = Boolean(req.socket?.encrypted) || cameByHttps(req.headers["x-forwarded-proto"]);
    req.causet = visit.session;
    beforeHead(res, () => {
      const update = sessions.close(visit, isHttps);
      return update ? update.headers(sign(sessions.secrets[0], update.signed)) : [];
    });
    next();
  };
}

/**
 * Adds `Set-Cookie` headers at the last moment, so that the application cannot replace them.
 * @param {any} res @param {() => string[]} cookies
 */
function beforeHead(res, cookies) {
  const writeHead = res.writeHead;
  res.writeHead = (/** @type {number} */ status, /** @type {any[]} */ ...rest) => {
    res.writeHead = writeHead;
    const added = cookies();
    if (added.length === 0) return res.writeHead(status, ...rest);
    const reason = typeof rest[0] === "string" ? [rest.shift()] : [];
    // The argument of `writeHead` would replace the headers that were set before.
    const given = headerPairs(rest[0] ?? rest[1]);
    for (const [name] of given) res.removeHeader(name);
    for (const [name, value] of given) res.appendHeader(name, value);
    res.setHeader("Set-Cookie", [res.getHeader("Set-Cookie") ?? [], added].flat());
    return res.writeHead(status, ...reason);
  };
}

/**
 * @param {any} headers An object, a list of pairs, or a list in which names and values alternate.
 * @returns {[string, any][]}
 */
function headerPairs(headers) {
  if (!Array.isArray(headers)) return Object.entries(headers ?? {});
  if (Array.isArray(headers[0])) return headers;
  return headers.flatMap((name, at) => (at % 2 ? [] : [[name, headers[at + 1]]]));
}

/** @type {typeof import("./index.js").causalHandler} */
export function causalHandler(options, handler) {
  const sessions = new CookieSessions(options);
  if (typeof handler !== "function") throw new TypeError("write causalHandler(options, handler)");
  const signers = sessions.secrets.map(webSigner);
  /** @param {import("./cookie.js").Cookie} cookie */
  const isGenuine = async ({ signed, signature }) => {
    const signatures = await Promise.all(signers.map((sign) => sign(signed)));
    return signatures.some((expected) => isSame(expected, signature));
  };
  return async (request, ...rest) => {
    const found = sessions.find(request.headers.get("cookie"));
    const verdicts = await Promise.all(found.map(isGenuine));
    const visit = sessions.open(found.filter((_, at) => verdicts[at]));
    const response = await handler(request, visit.session, ...rest);
    const forwarded = request.headers.get("x-forwarded-proto");
    const isHttps = request.url.startsWith("https:") || cameByHttps(forwarded);
    // A network error and an upgrade to a WebSocket cannot be copied.
    const update = response?.status >= 200 ? sessions.close(visit, isHttps) : null;
    if (!update) return response;
    // The headers of a redirect or of a fetched response are immutable.
    const copy = new Response(response.body, response);
    for (const header of update.headers(await signers[0](update.signed))) {
      copy.headers.append("Set-Cookie", header);
    }
    return copy;
  };
}

/** @param {string} secret @returns {(text: string) => Promise<string>} */
function webSigner(secret) {
  const [algorithm, utf8] = [{ name: "HMAC", hash: "SHA-256" }, new TextEncoder()];
  /** @type {CryptoKey | undefined} */
  let key;
  return async (text) => {
    key ??= await crypto.subtle.importKey("raw", utf8.encode(secret), algorithm, false, ["sign"]);
    const digest = await crypto.subtle.sign("HMAC", key, utf8.encode(text));
    return toBase64(new Uint8Array(digest, 0, SIGNATURE_BYTES));
  };
}
