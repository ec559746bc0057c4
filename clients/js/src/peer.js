// One request to one node: its headers, its timeout, and what its failure proves about a write.

import { Answer } from "./answer.js";
import { Failure, HandshakeFailed } from "./attempt-errors.js";
import { EventStream, isEventStream } from "./event-stream.js";
import { Patience } from "./patience.js";
import { IS_NODE_JS } from "./runtime.js";
import { abortable, now } from "./time.js";

/** @typedef {import("../causet.js").Happened} Happened */
/** @typedef {import("./access-tokens.js").TokenSource} TokenSource */
/** @typedef {import("./patience.js").Limits} Limits */
/** @typedef {import("./transport.js").Transport} Transport */

/** With less time left, a node is asked not to wait: its reason says more than a timeout. */
const WAIT_NEEDS = 2;
/** A node that has responded this recently is assumed to have an open connection. */
const CONNECTED_FOR = 2;
/** A node sends something every second, so a stream that is silent for this long is frozen. */
const STREAM_SILENCE = 3;

/**
 * @typedef {object} Message A request, as it is sent.
 * @property {string} method
 * @property {string} path
 * @property {string} [body]
 * @property {string} [metadata] The `Causal-Metadata` header.
 * @property {number} [replicas]
 * @property {boolean} [isStream] A response of server-sent events is left open.
 */

/**
 * Returns the cause and the remedy of a failed handshake, or null for any other error of Node.js.
 * @param {string} code @param {string} message @param {string} node @param {boolean} hasCaFile
 */
function handshakeFault(code, message, node, hasCaFile) {
  if (/^UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|SELF_SIGNED_CERT/.test(code)) {
    const remedy = hasCaFile
      ? "add the issuer's certificate to the CA file"
      : "give the issuer's certificate as the CA file, in caFile or NODE_EXTRA_CA_CERTS";
    return `its certificate has an unknown issuer; ${remedy}`;
  }
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    return `its certificate is not valid for ${new URL(node).hostname}`;
  }
  if (/^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/.test(code)) {
    return "it does not speak TLS; use http://";
  }
  return /^CERT_|^INVALID_(CA|PURPOSE)$|^ERR_SSL_BAD_SIGNATURE$/.test(code) ? message : null;
}

/**
 * True only if an error of Node.js proves that no connection came about.
 * @param {any} cause @returns {boolean}
 */
function isUnconnected(cause) {
  if (cause instanceof AggregateError) return cause.errors.every(isUnconnected);
  if (["connect", "getaddrinfo"].includes(cause?.syscall)) return true;
  return cause?.code === "UND_ERR_CONNECT_TIMEOUT" || cause?.message === "bad port";
}

/** One node, which all sessions of a cluster share. */
export class Peer {
  #transport;
  #tokens;
  #respondedAt = -Infinity;
  /** After a failure, the node is tried last until this time. */
  restsUntil = 0;
  /** True if its latest attempt got no response. */
  isSilent = false;
  /** @type {boolean | undefined} Whether it echoed the latest `Causal-Metadata` header. */
  echoes;

  /** @param {string} url @param {TokenSource} tokens @param {Transport} transport */
  constructor(url, tokens, transport) {
    this.url = url;
    this.#tokens = tokens;
    this.#transport = transport;
  }

  get hasRespondedLately() {
    return now() - this.#respondedAt < CONNECTED_FOR;
  }

  /**
   * Returns a response that a retry would not change. After a 401, which has no effect, sends the
   * request again if there is another access token to try.
   * @param {Message} message @param {Limits} limits
   */
  async ask(message, limits) {
    const [first, fallback] = await this.#authorizations(limits);
    const answer = await this.#askAs(first, message, limits);
    return answer.status === 401 && fallback ? this.#askAs(fallback, message, limits) : answer;
  }

  /**
   * Fails harmlessly if the node cannot be reached. `fetch` does not tell whether a request that
   * timed out in the TLS handshake was sent, nor, in a browser, one whose connection was refused.
   * Without this check, a write that is sent only once would end in doubt at a node that is down.
   * @param {Limits} limits
   */
  async checkConnection(limits) {
    const isFailureClear = IS_NODE_JS && this.url.startsWith("http:");
    if (isFailureClear || this.hasRespondedLately) return;
    const patience = new Patience(limits);
    // Any response will do, even one that a page from another origin may not read.
    /** @type {RequestInit} */
    const init = IS_NODE_JS ? { redirect: "manual" } : { mode: "no-cors" };
    try {
      await readText(await this.#send("/health", init, patience), patience);
    } catch (error) {
      throw this.#failure(error, "no", patience);
    } finally {
      patience.end();
    }
  }

  /** @param {Limits} limits */
  async #authorizations(limits) {
    const patience = new Patience({ ...limits, step: Math.min(limits.deadline - now(), 3600) });
    try {
      return await abortable(this.#tokens.candidates(), patience.signal);
    } catch (error) {
      throw patience.hasExpired ? new Failure("the token function timed out", "no") : error;
    } finally {
      patience.end();
    }
  }

  /** @param {string} authorization @param {Message} message @param {Limits} limits */
  async #askAs(authorization, message, limits) {
    const began = now();
    if (began >= limits.deadline) throw new Failure("timed out", "no");
    const body = message.body ? new TextEncoder().encode(message.body) : undefined;
    const headers = headersOf(message, authorization, limits);
    // The node's wait for other replicas adds to its silence.
    const patience = new Patience({ ...limits, step: limits.step + (message.replicas ? 1 : 0) });
    patience.sent(body?.length ?? 0);
    let response, text, stream;
    try {
      const { method, path } = message;
      response = await this.#send(path, { method, headers, body, redirect: "manual" }, patience);
      if (message.isStream && response.body && isEventStream(response)) {
        // A distant node may be silent for longer.
        stream = new EventStream(response.body, patience, STREAM_SILENCE + now() - began);
      }
      text = stream ? "" : await readText(response, patience);
    } catch (error) {
      throw this.#failure(error, response?.ok ? "yes" : "maybe", patience);
    } finally {
      if (stream) patience.pause();
      else patience.end();
    }
    const answer = Object.assign(new Answer(response, text), { stream });
    // Other responses may come from a proxy, or precede the node's check of the token.
    if (answer.token || stream) this.#tokens.confirm(authorization);
    return stream ? answer : judged(message, response, answer);
  }

  /** @param {string} path @param {RequestInit} init @param {Patience} patience */
  async #send(path, init, patience) {
    const [url, signal] = [this.url + path, patience.signal];
    const response = await this.#transport.send(url, { ...init, cache: "no-store", signal });
    this.#respondedAt = now();
    return response;
  }

  /** @param {any} error @param {Happened} happened @param {Patience} patience */
  #failure(error, happened, patience) {
    this.#respondedAt = -Infinity;
    if (error?.isUnsent) happened = "no";
    if (patience.hasExpired) {
      return Object.assign(new Failure("timed out", happened), { isTimeout: true });
    }
    const cause = error?.cause ?? error;
    const message = String(cause?.reason || cause?.message || cause?.code || cause);
    const fault = handshakeFault(String(cause?.code), message, this.url, this.#transport.hasCaFile);
    if (fault && happened !== "yes") return new HandshakeFailed(fault);
    return new Failure(message, isUnconnected(cause) ? "no" : happened);
  }
}

/** @param {Message} message @param {string} authorization @param {Limits} limits */
function headersOf(message, authorization, limits) {
  // A node that lacks the session's writes may get them meanwhile. It gives up before the client.
  const isLate = limits.deadline - now() < WAIT_NEEDS;
  const preferences = [
    isLate ? "wait=0" : limits.missing !== "refuse" && "wait=1",
    limits.missing === "waive" && "available",
    message.replicas && `replicas=${message.replicas}`,
  ].filter(Boolean);
  /** @type {Record<string, string>} */
  const headers = preferences.length > 0 ? { Prefer: preferences.join(", ") } : {};
  if (authorization) headers["Authorization"] = authorization;
  if (message.metadata) headers["Causal-Metadata"] = message.metadata;
  if (message.body) headers["Content-Type"] = "application/json";
  return headers;
}

/** @param {Response} response @param {Patience} patience */
async function readText(response, patience) {
  const [reader, decoder] = [response.body?.getReader(), new TextDecoder()];
  let text = "";
  for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
    patience.received(chunk.value.length);
    text += decoder.decode(chunk.value, { stream: true });
  }
  return text + decoder.decode();
}

/**
 * Returns an answer that a retry would not change, or throws a `Failure`.
 * @param {Message} message @param {Response} response @param {Answer} answer
 */
function judged(message, { status, headers }, answer) {
  const age = Number(headers.get("Age"));
  if (message.method === "GET" && age > 0) {
    throw new Failure(`${status} from a cache, ${age} s old`, "no", answer);
  }
  if (status === 507 || (status < 500 && status !== 408 && status !== 429)) return answer;
  // A node that says when to try again has done nothing.
  const isSure = status < 500 || (status === 503 && headers.has("Retry-After"));
  const happened = isSure || answer.needsUpgrade(message.method) ? "no" : "maybe";
  const nodes = answer.members.nodes ? `: ${answer.members.nodes}` : "";
  throw new Failure(`${status} ${answer.reason}${nodes}`, happened, answer);
}
