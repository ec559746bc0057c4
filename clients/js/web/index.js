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
    const header = req.headers.cookie ?? "";
    const cookies = sessions.find(header).filter(({ signed, signature }) => {
      return sessions.secrets.some((secret) => isSame(sign(secret, signed), signature));
    });
    const visit = sessions.open(header, cookies);
    const isHttps = Boolean(req.socket?.encrypted) || cameByHttps(req.headers["x-forwarded-proto"]);
    req.causet = visit.session;
    if (sessions.isExempt(req.originalUrl ?? req.url ?? "")) return next();
    beforeHead(res, (responseHeader) => {
      const update = sessions.close(visit, isHttps, responseHeader);
      const signature = update ? sign(sessions.secrets[0], update.signed) : "";
      return update && { cookies: update.headers(signature), replaced: update.replaced };
    });
    next();
  };
}

/** @typedef {{cookies: string[], replaced: string[][]}} Changes */

/**
 * Changes the headers at the last moment, so that the application cannot replace the cookies.
 * @param {any} res @param {(header: (name: string) => string) => Changes | null} decide
 */
function beforeHead(res, decide) {
  const writeHead = res.writeHead;
  res.writeHead = (/** @type {number} */ status, /** @type {any[]} */ ...rest) => {
    res.writeHead = writeHead;
    const reason = typeof rest[0] === "string" ? [rest[0]] : [];
    // The argument of `writeHead` replaces the headers that were set before.
    const given = headerPairs(rest[reason.length] ?? rest[1]);
    const changes = decide((name) => {
      const values = given.filter(([it]) => it.toLowerCase() === name).map(([, value]) => value);
      return String(values.length > 0 ? values : (res.getHeader(name) ?? ""));
    });
    if (!changes) return res.writeHead(status, ...rest);
    for (const [name] of given) res.removeHeader(name);
    for (const [name, value] of given) res.appendHeader(name, value);
    res.setHeader("Set-Cookie", [res.getHeader("Set-Cookie") ?? [], changes.cookies].flat());
    for (const [name, value] of changes.replaced) res.setHeader(name, value);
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
    const header = request.headers.get("cookie") ?? "";
    const found = sessions.find(header);
    const verdicts = await Promise.all(found.map(isGenuine));
    const visit = sessions.open(header, found.filter((_, at) => verdicts[at]));
    const response = await handler(request, visit.session, ...rest);
    const forwarded = request.headers.get("x-forwarded-proto");
    const isHttps = request.url.startsWith("https:") || cameByHttps(forwarded);
    // A network error and an upgrade to a WebSocket cannot be copied.
    if (!(response?.status >= 200) || sessions.isExempt(new URL(request.url).pathname)) {
      return response;
    }
    const update = sessions.close(visit, isHttps, (name) => response.headers.get(name) ?? "");
    if (!update) return response;
    // The headers of a redirect or of a fetched response are immutable.
    const copy = new Response(response.body, response);
    for (const cookie of update.headers(await signers[0](update.signed))) {
      copy.headers.append("Set-Cookie", cookie);
    }
    for (const [name, value] of update.replaced) copy.headers.set(name, value);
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
