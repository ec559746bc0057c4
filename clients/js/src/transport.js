// Sends one HTTP request.
//
// `fetch` sends no body with a GET, and takes no CA file. Node.js has modules that can do both.

import { CaFile } from "./ca-file.js";
import { HAS_NODE_MODULES, nodeModule } from "./runtime.js";
import { onAbort } from "./time.js";

/**
 * Does the work of `fetch` with the modules of Node.js. It follows no redirect. An error has
 * `isUnsent` if the TLS handshake was not complete.
 * @param {string} url @param {RequestInit} init A body is a `Uint8Array`.
 * @param {unknown} agent @returns {Promise<Response>}
 */
function nodeFetch(url, { method, headers, body, signal }, agent) {
  return new Promise((resolve, reject) => {
    const { request: start } = nodeModule(url.startsWith("https:") ? "https" : "http");
    const request = start(url, { method, headers, agent });
    request.setHeader("Cache-Control", "no-cache");
    // Node.js gives the body of a GET or DELETE neither a length nor chunks by itself.
    if (body instanceof Uint8Array) request.setHeader("Content-Length", body.length);
    let isUnsent = true;
    const fail = (/** @type {Error} */ error) => reject(Object.assign(error, { isUnsent }));
    const send = () => {
      isUnsent = false;
      request.end(body);
    };
    request.on("error", fail);
    const unlink = onAbort(signal ?? undefined, () => request.destroy(new Error("aborted")));
    request.on("close", () => {
      unlink();
      fail(new Error("the connection was closed"));
    });
    request.on("socket", (/** @type {any} */ socket) => {
      // A pending write would turn the error of a failed handshake into a bare EPROTO.
      if (socket.secureConnecting) socket.once("secureConnect", send);
      else send();
    });
    request.on("response", (/** @type {unknown} */ incoming) => {
      try {
        resolve(responseOf(incoming));
      } catch (error) {
        request.destroy(error);
      }
    });
  });
}

/**
 * Throws if the status or a header is one that `Response` does not allow.
 * @param {any} incoming An `IncomingMessage` of Node.js.
 */
function responseOf(incoming) {
  const { statusCode: status, statusMessage: statusText, headers } = incoming;
  if ([204, 205, 304].includes(status)) {
    incoming.resume();
    return new Response(null, { status, statusText, headers });
  }
  const chunks = incoming[Symbol.asyncIterator]();
  const body = new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
  return new Response(body, { status, statusText, headers });
}

/** Sends each request with `fetch` if that can do it, and otherwise with the modules of Node.js. */
export class Transport {
  #fetch;
  /** @type {unknown} Is present if HTTPS uses a CA file. */
  #agent;

  /** @param {import("../causet.js").SessionOptions} options @param {boolean} hasHttps */
  constructor({ fetch: custom, caFile = null }, hasHttps) {
    this.#fetch = custom;
    // No request bypasses the program's own `fetch`, which may add credentials or a proxy.
    this.sendsGetBody = HAS_NODE_MODULES && !custom;
    if (caFile === null) return;
    if (!HAS_NODE_MODULES) {
      throw new TypeError("caFile needs Node.js 20.16 or later; fetch cannot take a CA file");
    }
    if (custom) throw new TypeError("a session takes caFile or fetch, not both");
    if (hasHttps) this.#agent = new CaFile(caFile).agent();
  }

  get hasCaFile() {
    return Boolean(this.#agent);
  }

  /** @param {string} url @param {RequestInit} init */
  send(url, init) {
    const agent = url.startsWith("https:") ? this.#agent : undefined;
    if (agent || (init.method === "GET" && init.body)) return nodeFetch(url, init, agent);
    // A browser's `fetch` throws if it is called as a method of another object.
    const send = this.#fetch ?? fetch;
    return send(url, init);
  }
}
