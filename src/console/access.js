// This tab's token, and its session with the node that served the page.

import { Refused, Session } from "./causet.js";
import { focus, redraw } from "./dom.js";
import { sentence } from "./format.js";

/** The node's URL, including the path prefix of a proxy. */
export const NODE_URL = new URL(".", location.href).href;

/** Clusters behind one proxy share an origin, and must not get each other's tokens. */
const STORAGE_KEY = `causet-token ${NODE_URL}`;

/**
 * Runs `use`, unless the browser denies storage.
 * @param {(storage: Storage) => any} use
 */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch (error) {
    return null;
  }
}

/** @param {string} token */
function newSession(token) {
  return new Session(NODE_URL, { token: token || null });
}

/** @type {string} */
const storedToken = withStorage((storage) => storage.getItem(STORAGE_KEY)) ?? "";

export const access = {
  token: storedToken,
  session: newSession(storedToken),
  /** True from a 401 until the user enters another token. Nothing is requested meanwhile. */
  needsToken: false,
};

/** @type {Array<() => void>} */
const listeners = [];

/**
 * Calls `listener` when the token, the session or `needsToken` changes.
 * @param {() => void} listener
 */
export function onAccess(listener) {
  listeners.push(listener);
}

function announce() {
  listeners.forEach((listener) => listener());
  redraw();
}

/** @param {string} token Empty to forget the token. */
export function setToken(token) {
  withStorage((it) => (token ? it.setItem(STORAGE_KEY, token) : it.removeItem(STORAGE_KEY)));
  const session = newSession(token);
  session.merge(access.session);
  Object.assign(access, { token, session, needsToken: false });
  announce();
}

/** Starts a session that has observed nothing. */
export function resetSession() {
  access.session = access.session.another();
  announce();
}

/**
 * @typedef {{status: number, text: string}} Failure `status` is 0 if there was no response.
 */

/**
 * Describes a failed request, and asks for a token if the node wants one.
 * @param {any} error
 * @returns {Failure}
 */
export function noteFailure(error) {
  const status = error.status || 0;
  if (status === 401 && !access.needsToken) {
    access.needsToken = true;
    announce();
    focus("token");
  }
  const refusal = error instanceof Refused && [error.reason, error.detail].filter(Boolean);
  return { status, text: sentence(refusal ? refusal.join(": ") : String(error.message)) };
}

/**
 * Returns the JSON of one of the node's routes, which must have the member `expected`.
 * @param {string} route @param {string} expected @param {AbortSignal} signal
 * @param {string} [posted] The body of a POST.
 * @returns {Promise<any>}
 */
export async function fetchRoute(route, expected, signal, posted) {
  const response = await fetch(NODE_URL + route, {
    method: posted ? "POST" : "GET",
    body: posted,
    headers: {
      ...(access.token && { Authorization: `Bearer ${access.token}` }),
      // Behind a proxy, only this tells the node that no page of another origin has sent the POST.
      ...(posted && { "Content-Type": "application/json" }),
    },
    cache: "no-store",
    signal,
  }).catch(() => Promise.reject(new Error("The node does not respond")));
  // A proxy's error page is not JSON.
  const body = (await response.json().catch(() => null)) || {};
  if (response.ok && body[expected]) return body;
  const text = body.error || `The proxy or node responded with ${response.status}`;
  throw Object.assign(new Error(text), { status: response.status });
}
