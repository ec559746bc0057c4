// Generated from clients/js/src/. Do not edit: change the modules there, then run
// `node clients/js/generate.js`.

// The JavaScript client of causet, a causally consistent, replicated key-value store.
//
// It has no dependencies, and runs in browsers and Node.js 20. causet.d.ts documents the
// interface. A call passes through these modules:
//
//   session, watch     the interface; also mirror
//   context            the metadata that a session has seen
//   cluster            one call at all nodes
//   attempt            one call at one node, with proof that metadata arrived
//   peer               one request to one node
//   transport          `fetch`, or the modules of Node.js
//
// "Token" alone means a metadata token: the JSON text of one `causal-metadata`. All times are in
// seconds.
//
// SPDX-License-Identifier: MIT OR Apache-2.0

/** @typedef {import("./causet.js").Entry} Entry */
/** @typedef {import("./causet.js").Happened} Happened */
/** @typedef {import("./causet.js").Json} Json */
/** @typedef {import("./causet.js").Report} Report */
/** @typedef {import("./causet.js").WriteResult} WriteResult */
/** @typedef {import("./causet.js").PutEvent} PutEvent */
/** @typedef {import("./causet.js").WatchEvent} WatchEvent */

// ------------------------------------------------------------------------------------------------
// src/errors.js
//
// The errors that a program can catch. Each says whether a write may have happened.
// ------------------------------------------------------------------------------------------------

// The names are spelled out because a minifier renames classes.

class CausetError extends Error {
  name = "CausetError";

  /**
   * @param {string} message
   * @param {{status?: number | null, detail?: string, happened?: Happened}} facts
   */
  constructor(message, { status = null, detail = "", happened = "no" } = {}) {
    super(message);
    this.status = status;
    this.detail = detail;
    this.happened = happened;
  }
}

class KeyChanged extends CausetError {
  name = "KeyChanged";

  /** @param {string} key @param {Entry | null} entry @param {string} version */
  constructor(key, entry, version) {
    super(`${JSON.stringify(key)} has changed`, { status: 409 });
    this.key = key;
    this.entry = entry;
    this.version = version;
  }
}

class Refused extends CausetError {
  name = "Refused";
  isForeign = false;

  /**
   * @param {string} asked
   * @param {string} reason
   * @param {{status: number, detail: string, happened: Happened}} facts
   */
  constructor(asked, reason, facts) {
    const detail = facts.detail && ` (${facts.detail})`;
    const doubt = earlierAttempt(facts.happened);
    // A browser gives a redirect the status 0.
    const said = facts.status ? `${facts.status} ${reason}` : reason;
    super(`${asked} was refused: ${said}${detail}${doubt}`, facts);
    this.reason = reason;
  }
}

class Denied extends Refused {
  name = "Denied";
}

class PatchRejected extends Refused {
  name = "PatchRejected";
}

class WrongType extends PatchRejected {
  name = "WrongType";
}

class Overflow extends PatchRejected {
  name = "Overflow";
}

class KeyFull extends PatchRejected {
  name = "KeyFull";
}

class KeyAbsent extends PatchRejected {
  name = "KeyAbsent";
}

/** The errors of a key that cannot take a patch, by the `error` of the response. */
const REJECTIONS = new Map([
  ["Key has another type", WrongType],
  ["Counter would overflow", Overflow],
  ["Key is full", KeyFull],
]);

class NeedsUpgrade extends CausetError {
  name = "NeedsUpgrade";

  /** @param {string[]} nodes @param {{status: number, happened: Happened}} facts */
  constructor(nodes, facts) {
    const doubt = earlierAttempt(facts.happened);
    super(`patches need these nodes to be up and upgraded: ${nodes.join(" ")}${doubt}`, facts);
    this.nodes = nodes;
  }
}

class TlsError extends CausetError {
  name = "TlsError";
}

class Unavailable extends CausetError {
  name = "Unavailable";
}

class Unsatisfied extends Unavailable {
  // It keeps the name of its parent, by which existing programs recognize it.
}

class Incomplete extends CausetError {
  name = "Incomplete";

  /** @param {import("./causet.js").WriteResult[]} results */
  constructor(results) {
    const { key, status, error } = results.find((it) => it.error) ?? {};
    const happened = results.every((it) => it.happened === "no") ? "no" : "maybe";
    const message = `the batch is incomplete: ${JSON.stringify(key)} got ${status} ${error}`;
    super(message, { status, happened });
    this.results = results;
  }
}

class Undecodable extends CausetError {
  name = "Undecodable";

  /** @param {string} key @param {string} reason */
  constructor(key, reason) {
    super(`the value of ${JSON.stringify(key)} cannot be decoded: ${reason}`);
    this.key = key;
  }
}

/** @param {Happened} happened */
function earlierAttempt(happened) {
  return happened === "no" ? "" : "; an earlier attempt may have been done";
}

// ------------------------------------------------------------------------------------------------
// src/json.js
//
// Encodes and decodes values and metadata without loss.
//
// `JSON.parse` rounds large integers, and `JSON.stringify` drops or replaces what JSON lacks. Both
// would change a value without a word.
// ------------------------------------------------------------------------------------------------

/** A node accepts no deeper value. The limit also ends the encoding of a cycle. */
const DEPTH_MAX = 128;
/** Matches every text with a number that is an unsafe integer or out of range, and a few more. */
const SUSPECT_NUMBER = /\d{16}|\d[eE]\+?\d{3}/;
/** A pair of surrogates is one code point, so only half of a pair matches. */
const LONE_SURROGATE = /\p{Surrogate}/u;

class RawJson {
  /** @param {string} text */
  constructor(text) {
    JSON.parse(wellFormed(text, "raw JSON"));
    this.text = text;
    Object.freeze(this);
  }
}

/**
 * Returns a string that UTF-8 can represent, or throws.
 * @param {unknown} text @param {string} what
 */
function wellFormed(text, what) {
  if (typeof text !== "string") throw new TypeError(`${what} is a string, not ${typeof text}`);
  if (LONE_SURROGATE.test(text)) throw new TypeError(`${what} has a lone surrogate`);
  return text;
}

/** @param {unknown} value @returns {value is Record<string, any>} */
function isObject(value) {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** @param {string} text @returns {Record<string, any> | null} */
function parseObject(text) {
  try {
    const parsed = JSON.parse(text);
    return isObject(parsed) ? parsed : null;
  } catch {
    return null;
  }
}

/** @param {any} value @param {string} path @returns {string} */
function encode(value, path = "value", depth = 0) {
  if (depth > DEPTH_MAX) {
    throw new TypeError(`the value is circular, or nested more than ${DEPTH_MAX} levels deep`);
  }
  if (value instanceof RawJson) return value.text;
  if (typeof value === "bigint") return String(value);
  if (value === null || ["string", "boolean"].includes(typeof value)) return JSON.stringify(value);
  if (Number.isFinite(value)) {
    // Plain digits would claim an exactness that the number lacks, and come back as a bigint.
    return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
  }
  const isInvalidDate = value instanceof Date && Number.isNaN(value.getTime());
  if (typeof value?.toJSON === "function" && !isInvalidDate) {
    return encode(value.toJSON(), path, depth + 1);
  }
  if (Array.isArray(value)) {
    return `[${Array.from(value, (item, at) => encode(item, `${path}[${at}]`, depth + 1))}]`;
  }
  if (isObject(value)) {
    const member = (/** @type {string} */ name) =>
      `${JSON.stringify(name)}:${encode(value[name], `${path}.${name}`, depth + 1)}`;
    return `{${Object.keys(value).map(member)}}`;
  }
  const isNamed = value === undefined || typeof value === "number" || isInvalidDate;
  const what = isNamed ? String(value) : `a ${value.constructor?.name}`;
  throw new TypeError(`${path} is ${what}, which JSON cannot represent`);
}

/**
 * Decodes valid JSON without padding. Throws a `RangeError` if a number is out of range.
 * @param {string} text @returns {Json}
 */
function decode(text) {
  if (text[0] === '"' || !SUSPECT_NUMBER.test(text)) return JSON.parse(text);
  if (text[0] === "[") return parts(text).map(decode);
  if (text[0] === "{") {
    return Object.fromEntries([...memberTexts(text)].map(([name, it]) => [name, decode(it)]));
  }
  const number = Number(text);
  if (!Number.isFinite(number)) throw new RangeError("number out of range");
  return Number.isSafeInteger(number) || /[.eE]/.test(text) ? number : BigInt(text);
}

/**
 * Splits a valid array into the texts of its items, or an object into those of names and values.
 * @param {string} text
 */
function parts(text) {
  const found = [];
  const marks = /["[\]{},:]/g;
  let [depth, start] = [0, 0];
  for (let mark = marks.exec(text); mark; mark = marks.exec(text)) {
    if (mark[0] === '"') {
      marks.lastIndex = stringEnd(text, mark.index);
    } else if ("[{".includes(mark[0])) {
      if (depth++ === 0) start = marks.lastIndex;
    } else if ("]}".includes(mark[0]) ? --depth === 0 : depth === 1) {
      found.push(text.slice(start, mark.index).trim());
      start = marks.lastIndex;
    }
  }
  return found[0] ? found : [];
}

/**
 * Returns the position after the JSON string that opens at `start`. A regular expression would
 * overflow the stack on a string of some megabytes.
 * @param {string} text @param {number} start
 */
function stringEnd(text, start) {
  for (let quote = text.indexOf('"', start + 1); ; quote = text.indexOf('"', quote + 1)) {
    let backslashes = 0;
    while (text[quote - backslashes - 1] === "\\") backslashes++;
    if (backslashes % 2 === 0) return quote + 1;
  }
}

/** @param {string} text A valid object. @returns {Map<string, string>} */
function memberTexts(text) {
  const [texts, members] = [parts(text), new Map()];
  for (let at = 0; at < texts.length; at += 2) members.set(JSON.parse(texts[at]), texts[at + 1]);
  return members;
}

/**
 * Adds `text` and `value` to an entry, item or event. A value that cannot be decoded throws only
 * when it is read, so it takes neither a list nor a watch with it.
 * @template {{key: string}} T
 * @param {T} target @param {string} text
 * @returns {T & import("./causet.js").Content}
 */
function withContent(target, text) {
  try {
    return { ...target, value: decode(text), text };
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    const reason = error.message;
    const get = () => {
      throw new Undecodable(target.key, reason);
    };
    // The property is not enumerable, so that copying or printing the object does not throw.
    const content = { ...target, value: null, text };
    return Object.defineProperty(content, "value", { get, enumerable: false });
  }
}

/**
 * Spells metadata so that a header can carry it: on one line, and in ASCII.
 * @param {unknown} metadata
 */
function tokenOf(metadata) {
  const escape = (/** @type {string} */ it) =>
    `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return encode(metadata, "metadata").replace(/[^ -~]/g, escape);
}

// ------------------------------------------------------------------------------------------------
// src/attempt-errors.js
//
// The errors that end an attempt at one node. They never reach the program: failover either tries
// again or turns them into a `CausetError`.
// ------------------------------------------------------------------------------------------------

/** The node has not served the request. Another attempt may succeed. */
class Failure extends Error {
  isTimeout = false;

  /**
   * @param {string} message
   * @param {Happened} happened
   * @param {Answer} [answer] Is absent if no complete response has arrived.
   */
  constructor(message, happened, answer) {
    super(message);
    this.happened = happened;
    this.answer = answer;
  }
}

/** A response that does not serve the call, and that a retry at the same node would not change. */
class Rejected extends Error {
  /** @param {Answer} answer */
  constructor(answer) {
    super(`${answer.status} ${answer.reason}`);
    this.answer = answer;
  }
}

/** The path to the node cannot carry the request. Nothing was applied. */
class Undeliverable extends Error {}

/** The TLS handshake has failed in a way that a retry would not change. Nothing was sent. */
class HandshakeFailed extends Error {}

/**
 * Awaits requests that cannot write, so that their failure casts no doubt on the call's write.
 * @template T
 * @param {Promise<T>} requests
 */
async function harmless(requests) {
  try {
    return await requests;
  } catch (error) {
    if (error instanceof Failure) error.happened = "no";
    throw error;
  }
}

// ------------------------------------------------------------------------------------------------
// src/route.js
//
// Divides a request's metadata tokens between its header and its body, to get them past proxies.
// ------------------------------------------------------------------------------------------------

/** A node accepts a request head of 128 KiB. This leaves room for the longest keys. */
const HEADER_MAX_BYTES = 96 * 1024;
/** The header size after a failure. Many proxies limit a header, or the whole head, to 8 KiB. */
const HEADER_MODEST_BYTES = 7 * 1024;

/** Requests with these methods cannot succeed without their bodies. */
const WITH_BODY = ["PUT", "PATCH", "POST"];

/** @typedef {{body: string[], header: string[]}} Envelope The body has at most one token. */

/**
 * Decides where a request carries its tokens, given what one call has learned about the path to
 * one node. Each call starts afresh, so that it notices a repaired proxy.
 *
 * The header takes many tokens, but a proxy may remove it or limit its size. The body takes one
 * token of any size, but a proxy may drop that of a GET or DELETE.
 */
class Route {
  /** The header is filled up to this size. Two tokens may exceed it: fewer could not be merged. */
  #headerTarget = HEADER_MAX_BYTES;
  /** A header of this size is known not to arrive. */
  #headerTooLarge = HEADER_MAX_BYTES;
  #headerFault = "";
  #sendsGetBody;
  /** @type {string[]} The methods whose bodies are known not to arrive. */
  bodiless = [];
  prefersBody = false;

  /** @param {Transport} transport */
  constructor({ sendsGetBody }) {
    this.#sendsGetBody = sendsGetBody;
  }

  /** @param {string} method */
  carriesBody(method) {
    return (method !== "GET" || this.#sendsGetBody) && !this.bodiless.includes(method);
  }

  /**
   * Packs as many tokens as one request can carry.
   * @param {string} method @param {Iterable<string>} tokens @returns {Envelope}
   */
  pack(method, tokens) {
    const header = [...tokens].sort((a, b) => a.length - b.length);
    const isHeaderEnough = this.fitting(header.slice(0, 2)) === Math.min(2, header.length);
    const wantsBody = WITH_BODY.includes(method) || this.prefersBody || !isHeaderEnough;
    const body = wantsBody && this.carriesBody(method) ? header.splice(-1) : [];
    return { body, header: header.slice(0, this.fitting(header)) };
  }

  /**
   * Returns how many of the first tokens fit into the header.
   * @param {string[]} tokens
   */
  fitting(tokens) {
    let size = 0;
    const firstExcess = tokens.findIndex((token, count) => {
      size += token.length + 1;
      return size >= this.#headerTooLarge || (count >= 2 && size > this.#headerTarget);
    });
    return firstExcess < 0 ? tokens.length : firstExcess;
  }

  headerRemoved() {
    this.#headerTooLarge = 0;
    this.#headerFault = "removes the Causal-Metadata header";
  }

  /** @param {Envelope} envelope @param {number} status */
  headerRejected({ header }, status) {
    const size = header.join().length + 1;
    this.#headerTooLarge = size;
    this.#headerTarget = Math.min(HEADER_MODEST_BYTES, size / 2);
    this.#headerFault = `answers ${status} to a Causal-Metadata header of ${size} bytes`;
  }

  /** @param {Failure} failure */
  failed({ answer }) {
    // A proxy may hang up on a large header, or respond with 502 to a large echo.
    if (!answer) this.#headerTarget = Math.min(this.#headerTarget, HEADER_MODEST_BYTES);
    else if (answer.status === 502) this.prefersBody = true;
  }

  /**
   * Returns the reason why the route cannot carry a request.
   * @param {string} method
   */
  obstacle(method) {
    const faults = [this.#headerFault, ...this.bodiless.map((it) => `drops the body of a ${it}`)];
    const fault = faults.filter(Boolean).join(" and ");
    const cause = fault ? `a proxy ${fault}` : "the session's metadata is too large for a request";
    if (method !== "GET" || this.#sendsGetBody) return new Undeliverable(cause);
    return new Undeliverable(`${cause}, and fetch cannot send a GET with a body`);
  }
}

// ------------------------------------------------------------------------------------------------
// src/attempt.js
//
// One call at one node, with proof that the session's metadata arrived.
//
// A node that gets no metadata serves the request anyway, possibly with old data. A response
// therefore counts only if each channel that the request relied on is proven:
//
// - The node echoes the `Causal-Metadata` header of a request, unless the metadata exceeds 8 KiB.
// - A PUT, a PATCH or a batch cannot succeed without its body.
// - In all other cases, a probe goes first. It has malformed content in the channel, which the node
//   rejects with a known error only if the content arrives.
//
// A read can be repeated, so it hopes for the echo. A write does so only if the node's last
// response had one.
// ------------------------------------------------------------------------------------------------

/** No node accepts a longer key, whatever its settings. */
const KEY_MAX_CHARS = 1024;
/** JSON that is neither metadata nor a request body. */
const MALFORMED = "0";
/** Metadata that is not the version of any key, present or absent. */
const NO_VERSION = '{"stamp":1,"clocks":{}}';

/**
 * @typedef {object} Operation A request without its metadata.
 * @property {string} method
 * @property {string} path
 * @property {string} [fields] JSON members of the body, each followed by a comma.
 * @property {boolean} [once] The operation must not be applied twice.
 * @property {boolean} [isConditional]
 * @property {boolean} [ifExists] A 404 rejects this patch.
 * @property {string} [unforced] These fields lack each `force` that only `preferAvailable` has
 *   added. An attempt falls back on them after a refusal.
 * @property {number} [replicas]
 * @property {Waiver} [waiver] Present if the operation may be sent with `Prefer: available`.
 */

const BATCH_GET = "/batch/get";

/** @param {Operation} operation */
function isRead({ method, path }) {
  return method === "GET" || path === BATCH_GET;
}

/**
 * True for a delete that may lose its fields on the way, so they need no probe.
 * @param {Operation} operation
 */
function hasOptionalBody({ unforced }) {
  return unforced === "";
}

/**
 * True if the same node may take the operation without `force`. Nothing was applied. A forced
 * delete needs room in the request and in the store, and some proxies refuse the body of a DELETE.
 * @param {Operation} operation @param {Answer} refusal
 */
function mayConcernForce(operation, { status }) {
  if (hasOptionalBody(operation)) return status >= 400 && status !== 401;
  return operation.unforced !== undefined && [413, 507].includes(status);
}

/** @param {Operation} operation */
function needsBody(operation) {
  return Boolean(operation.fields) && !hasOptionalBody(operation);
}

/** The session's tokens at the start of a call. Later ones are left out, so that merging ends. */
class Needed {
  /** @param {Iterable<string>} tokens @param {Context} context */
  constructor(tokens, context) {
    this.tokens = new Set(tokens);
    this.context = context;
  }

  /** @param {string[]} covered @param {Answer} answer */
  replace(covered, answer) {
    for (const old of covered) this.tokens.delete(old);
    this.tokens.add(answer.token);
    this.context.learn(answer, covered);
  }
}

/**
 * Returns an operation that changes nothing, with the same target and the same need of a grant.
 * A write becomes a write with `method`, under a condition that never holds. A batch becomes empty.
 * @param {Operation} operation @param {string} method @returns {Operation}
 */
function dryRun(operation, method) {
  if (operation.method === "GET") return operation;
  if (operation.method === "POST") {
    const fields = isRead(operation) ? '"keys":[],' : '"writes":[],';
    return { method: "POST", path: operation.path, fields };
  }
  const value = method === "PUT" ? '"value":null,' : "";
  return { method, path: operation.path, fields: `${value}"if-unchanged":${NO_VERSION},` };
}

/** @param {Operation} operation @param {Envelope} envelope @returns {Message} */
function messageOf({ method, path, fields = "", replicas }, { body: [token], header }) {
  const body = fields || token ? `{${fields}"causal-metadata":${token ?? null}}` : "";
  return { method, path, body, metadata: header.join(), replicas };
}

/** One attempt of a call at one node. */
class Attempt {
  #node;
  #route;
  #limits;
  #needed;

  /** @param {Peer} node @param {Route} route @param {Limits} limits @param {Needed} needed */
  constructor(node, route, limits, needed) {
    this.#node = node;
    this.#route = route;
    this.#limits = limits;
    this.#needed = needed;
  }

  /** @param {Operation} operation */
  async run(operation) {
    if (operation.once) await this.#node.checkConnection(this.#limits);
    try {
      return await this.#run(operation);
    } catch (error) {
      if (!(error instanceof Rejected) || !mayConcernForce(operation, error.answer)) throw error;
      return this.#run({ ...operation, fields: operation.unforced, unforced: undefined });
    }
  }

  /** @param {Operation} operation */
  async #run(operation) {
    while (true) {
      const envelope = this.#pack(operation);
      if (envelope.body.length + envelope.header.length < this.#needed.tokens.size) {
        await harmless(this.#merge(operation));
      } else {
        const answer = await this.#exchange(operation, envelope);
        if (answer && REJECTIONS.has(answer.reason)) throw new Rejected(answer);
        if (answer?.status === 404 && operation.ifExists) throw new Rejected(answer);
        if (answer) return answer;
      }
    }
  }

  /** @param {Operation} operation */
  #pack(operation) {
    const { method } = operation;
    const losesBody = needsBody(operation) && !this.#route.carriesBody(method);
    if (losesBody) throw this.#route.obstacle(method);
    return this.#route.pack(method, this.#needed.tokens);
  }

  /**
   * Replaces several tokens by one: the metadata of a response covers every token of its request.
   * @param {Operation} operation
   */
  async #merge(operation) {
    try {
      // A PUT is safe even if a proxy drops its body, but a full store takes only removals.
      await this.#mergeBy(dryRun(operation, "PUT"));
    } catch (error) {
      const isFull = error instanceof Rejected && error.answer.status === 507;
      if (!isFull || !["DELETE", "PATCH"].includes(operation.method)) throw error;
      await this.#mergeBy(dryRun(operation, "DELETE"));
    }
  }

  /** @param {Operation} operation */
  async #mergeBy(operation) {
    const envelope = this.#pack(operation);
    if (envelope.body.length + envelope.header.length < 2) {
      throw this.#route.obstacle(operation.method);
    }
    await this.#exchange(operation, envelope);
  }

  /**
   * Returns null if nothing was applied, and more is now known about the route.
   * @param {Operation} operation @param {Envelope} envelope
   */
  async #exchange(operation, envelope) {
    try {
      return await this.#probeAndSend(operation, envelope);
    } catch (error) {
      if (!(error instanceof Rejected) || envelope.header.length === 0) throw error;
      const { status, isForeign } = error.answer;
      // A proxy's 400 may also concern an optional body, which is given up first.
      const isVague = status === 400 && isForeign && !hasOptionalBody(operation);
      if (status !== 431 && status !== 494 && !isVague) throw error;
      this.#route.headerRejected(envelope, status);
      return null;
    }
  }

  /** @param {Operation} operation @param {Envelope} envelope */
  async #probeAndSend(operation, envelope) {
    const message = messageOf(operation, envelope);
    const usesBody = needsBody(operation) || envelope.body.length > 0;
    const mayLoseBody = usesBody && !WITH_BODY.includes(message.method);
    if (mayLoseBody && !(await this.#bodyArrives(operation))) {
      this.#route.bodiless.push(message.method);
      return null;
    }
    const needsEcho = Boolean(message.metadata) && (this.#node.echoes ?? isRead(operation));
    if (message.metadata && !needsEcho && !(await this.#headerArrives(message))) {
      this.#route.headerRemoved();
      return null;
    }
    const answer = await this.#send(message);
    if (message.metadata) this.#node.echoes = answer.hasEcho;
    if (!needsEcho || answer.hasEcho) {
      this.#needed.replace([...envelope.body, ...envelope.header], answer);
    } else if (!isRead(operation) && answer.status < 300) {
      // The write cannot be undone, but the session keeps the tokens of the header.
      this.#needed.replace(envelope.body, answer);
    } else {
      return null;
    }
    return answer;
  }

  /** @param {Message} message */
  #headerArrives({ method, path, metadata }) {
    // A PUT without a value needs the grant to write, and cannot write.
    const writing = method === "POST" ? method : "PUT";
    const kind = method === "GET" ? { method } : { method: writing, body: "{}" };
    const probe = { ...kind, path, metadata: `${metadata},${MALFORMED}` };
    return this.#arrives(probe, "causal-metadata is malformed");
  }

  /** @param {Operation} operation A GET or DELETE. */
  async #bodyArrives(operation) {
    const { method, path } = operation;
    // Without its body, the probe would be a valid DELETE, so it names a key that cannot exist.
    const suffix = method === "DELETE" ? "-".repeat(KEY_MAX_CHARS) : "";
    const probe = { method, path: path + suffix, body: MALFORMED };
    try {
      return await this.#arrives(probe, "Request body is not a JSON object");
    } catch (error) {
      // Some proxies reject a body that others would drop.
      const isOptional = this.#route.prefersBody && !needsBody(operation);
      if (error instanceof Rejected && isOptional) return false;
      throw error;
    }
  }

  /** @param {Message} probe @param {string} expectedError */
  async #arrives(probe, expectedError) {
    try {
      await harmless(this.#send(probe));
      return false;
    } catch (error) {
      if (!(error instanceof Rejected)) throw error;
      if (error.answer.status !== 400 || error.answer.isForeign) throw error;
      return error.answer.reason === expectedError;
    }
  }

  /** @param {Message} message */
  async #send(message) {
    try {
      const answer = await this.#node.ask(message, this.#limits);
      if (!answer.token) throw new Rejected(answer);
      return answer;
    } catch (error) {
      if (error instanceof Failure) this.#route.failed(error);
      throw error;
    }
  }
}

// ------------------------------------------------------------------------------------------------
// src/patch.js
//
// Checks and encodes patches: the changes of counters, fields and sets.
// ------------------------------------------------------------------------------------------------

/** @param {unknown} amount @param {unknown} id */
function incrementFields(amount, id = null) {
  if (typeof amount !== "bigint" && typeof amount !== "number") {
    throw new TypeError(`the amount is a number or a bigint, not ${typeof amount}`);
  }
  const isExact = typeof amount === "bigint" || Number.isSafeInteger(amount);
  if (!isExact || BigInt.asIntN(64, BigInt(amount)) !== BigInt(amount)) {
    throw new RangeError(`the amount is a safe integer or a bigint of 64 bits, not ${amount}`);
  }
  const name = id === null ? "" : `"id":${JSON.stringify(wellFormed(id, "id"))},`;
  return `"increment":${amount},${name}`;
}

/** @param {unknown} fields */
function objectFields(fields) {
  const text = isObject(fields) ? encode(fields, "fields") : "";
  if (!text.trimStart().startsWith("{")) throw new TypeError("the fields are a plain object");
  return `"fields":${text},`;
}

/** @param {"add" | "remove"} change @param {Iterable<string>} members */
function memberFields(change, members) {
  // A string is iterable too, and would add each of its characters.
  if (typeof members === "string") throw new TypeError("the members are an array, not a string");
  return `"${change}":${JSON.stringify([...members].map((it) => wellFormed(it, "a member")))},`;
}

/**
 * True for an increment that a retry would repeat.
 * @param {{increment?: unknown, id?: unknown}} write
 */
function mayCountTwice({ increment, id = null }) {
  return increment !== undefined && id === null;
}

// ------------------------------------------------------------------------------------------------
// src/batch.js
//
// Encodes the writes of a request, and decodes the results of a batch.
// ------------------------------------------------------------------------------------------------

/** The members of each kind of write, besides `key` and `ifUnchanged`. A touch has `expire`. */
const WRITE_KINDS = [
  ["value", "ttl"],
  ["delete", "force"],
  ["increment", "id", "ttl", "expire", "ifExists"],
  ["fields", "ttl", "expire", "ifExists"],
  ["add", "remove", "ttl", "expire", "ifExists"],
];

/** @param {import("./causet.js").WriteOptions["ifUnchanged"]} known */
function conditionField(known) {
  if (known === undefined) return "";
  if (known === null) return '"if-unchanged":null,';
  const version = typeof known === "string" ? known : known.version;
  if (!parseObject(version)) throw new TypeError("ifUnchanged is an entry, a version or null");
  return `"if-unchanged":${version},`;
}

/** @param {number | null} ttl */
function ttlField(ttl = null) {
  return ttl === null ? "" : `"ttl":${encode(ttl, "ttl")},`;
}

/** @param {number | null} ttl */
function expireField(ttl) {
  return `"expire":${encode(ttl, "the time until expiry")},`;
}

/** @param {import("./causet.js").PatchOptions} options */
function patchOptionFields({ ttl, expire, ifExists }) {
  const deadline = expire === undefined ? "" : expireField(expire);
  return ttlField(ttl) + deadline + (ifExists ? '"if-exists":true,' : "");
}

/** @param {boolean | null | undefined} force */
function forceField(force) {
  return force ? '"force":true,' : "";
}

/** @param {unknown} value */
function valueField(value) {
  return `"value":${encode(value)},`;
}

/** @param {Record<string, any>} write */
function hasOneKind(write) {
  const known = ["key", "ifUnchanged", ...WRITE_KINDS.flat()];
  if (!Object.keys(write).every((name) => known.includes(name))) return false;
  const isGiven = (/** @type {string} */ name) =>
    name === "delete" ? write[name] : write[name] !== undefined;
  const given = WRITE_KINDS.flat().filter(isGiven);
  return WRITE_KINDS.some((kind) => given.every((name) => kind.includes(name)));
}

/** @param {import("./causet.js").Write} write */
function contentFields(write) {
  const { value, increment, id, fields, add, remove } = write;
  if (write.delete) return `"delete":true,${forceField(write.force)}`;
  if (increment !== undefined || id !== undefined) return incrementFields(increment, id);
  if (fields !== undefined) return objectFields(fields);
  if (add !== undefined || remove !== undefined) {
    return memberFields("add", add ?? []) + memberFields("remove", remove ?? []);
  }
  return write.expire === undefined ? valueField(value) : "";
}

/** @param {import("./causet.js").Write} write */
function encodeWrite(write) {
  if (!isObject(write) || !hasOneKind(write)) {
    const forms = "{ key, value, ttl, ifUnchanged } or { key, delete: true, force, ifUnchanged }";
    const patches = "increment and id, fields, or add and remove, and may have expire and ifExists";
    throw new TypeError(`a write is ${forms}; in place of value, a patch has ${patches}`);
  }
  const content = contentFields(write) + patchOptionFields(write);
  const key = JSON.stringify(wellFormed(write.key, "a key"));
  return `{${content}${conditionField(write.ifUnchanged)}"key":${key}}`;
}

/** @param {Answer} answer @returns {Map<string, import("./causet.js").Entry | null>} */
function entriesOf({ texts, members }) {
  const entries = new Map();
  for (const [at, result] of parts(texts.get("results") ?? "[]").map(memberTexts).entries()) {
    const [{ key, ttl = null }, text] = [members.results[at], result.get("value")];
    const version = tokenOf(decode(result.get("version") ?? "null"));
    entries.set(key, text ? withContent({ key, version, ttl }, text) : null);
  }
  return entries;
}

/**
 * Gives a forced delete of an absent key the status of a plain one.
 * @param {number} status @param {{result?: unknown}} members
 */
function statusOf(status, { result }) {
  return result === "absent" ? 404 : status;
}

/** @param {{status: number, detail?: string}} result @returns {import("./causet.js").Happened} */
function happenedOf({ status, detail }) {
  if (status < 300) return "yes";
  return status === 503 && detail ? "maybe" : "no";
}

/** @param {Answer} answer @returns {import("./causet.js").WriteResult[]} */
function resultsOf({ texts }) {
  const exact = /** @type {any[]} */ (decode(texts.get("results") ?? "[]"));
  for (const result of exact) result.status = statusOf(result.status, result);
  return exact.map((it) => ({
    key: it.key,
    status: it.status,
    version: it.version ? tokenOf(it.version) : null,
    error: it.error ?? null,
    happened: happenedOf(it),
    value: it.status < 300 ? (it.value ?? null) : null,
    detail: it.detail ?? null,
    ttl: it.ttl ?? null,
  }));
}

// ------------------------------------------------------------------------------------------------
// src/answer.js
//
// Parses a response into its status, JSON members, metadata token and error text.
// ------------------------------------------------------------------------------------------------

/** The error of a node of release 0.7.0 that cannot enable a kind of write yet. */
const LEVEL_BLOCKED = "Nodes must be up and upgraded to raise the level";
const OWNERS_OUTDATED = "Nodes must be upgraded for this request";

/** A response. */
class Answer {
  /** @type {EventStream | undefined} The receiver must close it. */
  stream;

  /** @param {Response} response @param {string} text */
  constructor(response, text) {
    const members = parseObject(text);
    this.status = response.status;
    this.members = members ?? {};
    this.texts = memberTexts(members ? text : "{}");
    const metadata = this.texts.get("causal-metadata");
    /** Is empty if the response has no metadata. */
    this.token = metadata ? tokenOf(decode(metadata)) : "";
    /** The body is not that of a node. */
    this.isForeign = !this.token && !isErrorOfNode(this.status, this.members.error);
    this.hasEcho = response.headers.has("Causal-Metadata");
    this.reason = String(this.members.error ?? foreignReason(response));
  }

  get isUnsatisfied() {
    return this.status === 503 && this.reason.startsWith("Causal dependencies not satisfied");
  }

  /**
   * True for a 503 whose `nodes` keep a patch from being served. Nothing was written.
   * @param {string} method
   */
  needsUpgrade(method) {
    const reasons = method === "PATCH" ? [LEVEL_BLOCKED, OWNERS_OUTDATED] : [LEVEL_BLOCKED];
    return this.status === 503 && reasons.includes(this.reason);
  }

  get detail() {
    if (this.members.detail) return String(this.members.detail);
    const others = [...this.texts].filter(([name]) => name !== "error");
    return others.map(([name, text]) => `${name}: ${text}`).join(", ");
  }
}

/** @param {Response} response */
function foreignReason(response) {
  if (response.type === "opaqueredirect") return "a redirect, which is not followed";
  return `${response.statusText} from a server that is not a causet node`.trim();
}

/**
 * Many gateways have an `error` in their 404 too, so its text decides.
 * @param {number} status @param {unknown} error
 */
function isErrorOfNode(status, error) {
  return status === 404 ? error === "No such route" : error !== undefined;
}

// ------------------------------------------------------------------------------------------------
// src/access-tokens.js
//
// Turns the `token` option, a string or a function, into `Authorization` headers.
// ------------------------------------------------------------------------------------------------

/**
 * Returns the `Authorization` header for a token that may have padding and a leading `Bearer`.
 * No error shows the token.
 * @param {unknown} token
 */
function authorization(token) {
  if (typeof token !== "string") throw new TypeError(`the token is a string, not ${typeof token}`);
  const bare = token.trim().replace(/^bearer(\s+|$)/i, "");
  if (!/^[!-~]+$/.test(bare)) throw new TypeError("the token is one word of visible ASCII");
  return `Bearer ${bare}`;
}

/**
 * Supplies the `Authorization` header, which is empty if there is no access token.
 *
 * A function may return a new token before the nodes know it, or read a half-written file. The
 * source therefore remembers the last token that a node accepted.
 */
class TokenSource {
  #read;
  #latest = "";
  #accepted = "";

  /** @param {import("./causet.js").SessionOptions["token"]} token */
  constructor(token = null) {
    if (typeof token === "function") {
      this.#read = token;
      // The first token can stand in if the function fails later. Errors are left to the calls.
      this.candidates().catch(() => null);
    } else if (token !== null) {
      this.#latest = authorization(token);
    }
  }

  /** Returns the headers to try at a node, in order. */
  async candidates() {
    const read = this.#read;
    try {
      const token = read && (await read());
      if (token === null) this.#latest = this.#accepted = "";
      else if (read) this.#latest = authorization(token);
    } catch (error) {
      if (!this.#latest) throw error;
    }
    this.#accepted ||= this.#latest;
    return [...new Set([this.#latest, this.#accepted])];
  }

  /**
   * Records that a node has accepted this header.
   * @param {string} header
   */
  confirm(header) {
    // A late response to an older token must not bring that token back.
    if (header === this.#latest) this.#accepted = header;
  }
}

// ------------------------------------------------------------------------------------------------
// src/context.js
//
// A session's causal context: the metadata tokens that describe what it has seen.
//
// Tokens of the shape that nodes issue today are merged here, by the maximum of each entry, so the
// context grows only with the number of writers. A token of any other shape is kept as it is, until
// a request carries it to a node, whose response then covers it.
// ------------------------------------------------------------------------------------------------

/**
 * @typedef {object} Clocks A token of the known shape.
 * @property {number} stamp
 * @property {number} base
 * @property {Map<string, number>} entries The key is the JSON of a shard range and a writer.
 */

const KNOWN_MEMBERS = ["stamp", "base", "read", "clocks"];

/**
 * Returns null unless the token has the known shape.
 * @param {string} token @returns {Clocks | null}
 */
function parseClocks(token) {
  const members = parseObject(token) ?? {};
  const { stamp, base = 0, clocks } = members;
  if (!isObject(clocks) || Object.keys(members).some((it) => !KNOWN_MEMBERS.includes(it))) {
    return null;
  }
  const entries = new Map();
  for (const [range, writers] of Object.entries(clocks)) {
    if (!isObject(writers) || Object.keys(writers).length === 0) return null;
    for (const [writer, last] of Object.entries(writers)) {
      entries.set(JSON.stringify([range, writer]), last);
    }
  }
  const numbers = [stamp, base, ...entries.values()];
  const isValid = numbers.every((it) => Number.isSafeInteger(it) && it >= 0);
  return isValid ? { stamp, base, entries } : null;
}

/** @param {Clocks} clocks */
function tokenOfClocks({ stamp, base, entries }) {
  const clocks = Object.create(null);
  for (const key of [...entries.keys()].sort()) {
    const [range, writer] = JSON.parse(key);
    (clocks[range] ??= Object.create(null))[writer] = entries.get(key);
  }
  return tokenOf(base ? { stamp, base, clocks } : { stamp, clocks });
}

/**
 * Returns the entries of `clocks` that are later than those of `other`.
 * @param {Clocks} clocks @param {Clocks} other
 */
function laterEntries(clocks, other) {
  return [...clocks.entries].filter(([key, last]) => last > (other.entries.get(key) ?? 0));
}

/** @param {Clocks} clocks @param {Clocks} other */
function dominates(clocks, other) {
  const hasEntries = laterEntries(other, clocks).length === 0;
  return hasEntries && other.stamp <= clocks.stamp && other.base <= clocks.base;
}

/**
 * Returns the largest timestamp in the `missing` of a response, or infinity for an unknown shape.
 * @param {unknown} missing
 */
function newestTimestamp(missing) {
  const entries = parseClocks(JSON.stringify({ stamp: 0, clocks: missing }))?.entries;
  return entries?.size ? Math.max(...entries.values()) : Infinity;
}

class Context {
  /** @type {{token: string, clocks: Clocks} | null} */
  #known = null;
  /** @type {Set<string>} */
  #opaque = new Set();
  /** @type {Report} */
  report = { missing: null, lost: null, replicas: null, replicasRequested: null, snapshot: null };
  hasWritten = false;
  /** Some call was served without a write that the session depends on. */
  hasWaived = false;
  /** The session has stopped waiting for missing writes up to this timestamp. */
  waivedUntil = 0;

  get tokens() {
    return this.#known ? [...this.#opaque, this.#known.token] : [...this.#opaque];
  }

  /** @param {string} token */
  add(token) {
    const [clocks, old] = [parseClocks(token), this.#known?.clocks];
    if (!clocks) {
      this.#opaque.add(token);
    } else if (!old || dominates(clocks, old)) {
      this.#known = { token, clocks };
    } else {
      const entries = new Map([...clocks.entries, ...laterEntries(old, clocks)]);
      const [stamp, base] = [Math.max(old.stamp, clocks.stamp), Math.max(old.base, clocks.base)];
      this.#set({ stamp, base, entries });
    }
  }

  /**
   * Records a response, which covers the tokens that its request is proven to have carried.
   * @param {Answer} answer @param {string[]} covered
   */
  learn({ token, members }, covered) {
    for (const old of covered) this.#remove(old);
    this.add(token);
    const { missing = null, lost = this.report.lost, replicas = null, snapshot = null } = members;
    const replicasRequested = members["replicas-requested"] ?? null;
    this.report = { missing, lost, replicas, replicasRequested, snapshot };
    if (missing === null) return;
    this.hasWaived = true;
    this.waivedUntil = Math.max(this.waivedUntil, this.#known?.clocks.stamp ?? 0);
  }

  /**
   * Makes the report that of a call whose `earlier` request may have reached fewer replicas.
   * @param {Report} earlier
   */
  reportFewestReplicas({ replicas, replicasRequested }) {
    if (replicas === null || replicas >= (this.report.replicas ?? Infinity)) return;
    this.report = { ...this.report, replicas, replicasRequested };
  }

  /** @param {string} token */
  #remove(token) {
    this.#opaque.delete(token);
    if (this.#known?.token === token) this.#known = null;
    const covered = this.#known && parseClocks(token);
    if (!this.#known || !covered) return;
    // The response may have dropped these entries, because they are stable or lost.
    const { clocks } = this.#known;
    this.#set({ ...clocks, entries: new Map(laterEntries(clocks, covered)) });
  }

  /** @param {Clocks} clocks */
  #set(clocks) {
    this.#known = { token: tokenOfClocks(clocks), clocks };
  }
}

// ------------------------------------------------------------------------------------------------
// src/failures.js
//
// Collects the failed attempts of one call, and chooses the error that the program sees.
// ------------------------------------------------------------------------------------------------

/** These say that the request is too large for one node or its proxy. Another may take it. */
const TOO_LARGE = [413, 414, 507];

const OUTCOMES = {
  no: "was not done",
  maybe: "may have been done",
  yes: "was done, but its answer is lost",
};

/** The failed attempts of one call. They decide which nodes are left, and which error ends it. */
class Failures {
  #operation;
  #nodes;
  /** @type {Happened} */
  #happened = "no";
  /** @type {Map<Peer, string>} The last outcome at each node that was tried. */
  #said = new Map();
  /** @type {Map<Peer, {answer: Answer, said: string}>} The last passing error of each node. */
  #responses = new Map();
  /** @type {Answer | undefined} */
  #full;
  /** @type {string | undefined} */
  #handshake;
  /** @type {Map<Peer, Answer>} */
  denials = new Map();
  /** @type {Set<Peer>} The nodes that the call need not try again. */
  excluded = new Set();
  timeouts = 0;

  /** @param {Operation} operation @param {Peer[]} nodes */
  constructor(operation, nodes) {
    this.#operation = operation;
    this.#nodes = nodes;
  }

  get isFinal() {
    return this.#isInDoubt || this.excluded.size === this.#nodes.length || this.#blamesCredentials;
  }

  /**
   * A call that can skip a write does not wait again for the nodes that had it.
   * @param {Peer} node @param {Peer[]} silent The nodes that have lately not responded.
   */
  mayTry(node, silent) {
    const isSkipped = silent.includes(node) && !this.#responses.has(node);
    if (isSkipped && this.#operation.waiver && this.#isUnsatisfied) return false;
    return !this.excluded.has(node);
  }

  /** @param {Peer[]} silent */
  hasTriedAllBut(silent) {
    const untried = this.#nodes.filter((node) => !this.#said.has(node));
    return this.#said.size > 0 && untried.every((node) => silent.includes(node));
  }

  /** The largest timestamp among the writes that nodes lack, or null if none has said so. */
  get newestMissing() {
    const refusals = [...this.#responses.values()].filter(({ answer }) => answer.isUnsatisfied);
    const timestamps = refusals.map(({ answer }) => newestTimestamp(answer.members.missing));
    return timestamps.length > 0 ? Math.max(...timestamps) : null;
  }

  /** The seconds for which the writers of all missing writes have been down, or 0. */
  get downtime() {
    const refusals = [...this.#responses.values()].filter(({ answer }) => answer.isUnsatisfied);
    const times = refusals.map(({ answer }) => Number(answer.members["down-ms"]) / 1000 || 0);
    // A node that has restarted knows only a part of that time.
    return Math.max(0, ...times);
  }

  /** @param {Peer} node */
  hasUntriedBesides(node) {
    return this.#nodes.some((other) => other !== node && !this.#said.has(other));
  }

  /**
   * Records a failure that another attempt may not have.
   * @param {Peer} node @param {Failure} failure @param {boolean} isLate The deadline has passed.
   */
  record(node, { message, answer, happened, isTimeout }, isLate) {
    this.#suspect(happened);
    if (isTimeout) this.timeouts++;
    if (answer) {
      this.#responses.set(node, { answer, said: message });
      this.#said.set(node, message);
    } else if (!isLate || !this.#said.has(node)) {
      // An attempt that the deadline cut short says nothing new about the node.
      const earlier = this.#responses.get(node);
      this.#said.set(node, earlier ? `${earlier.said}, then ${message}` : message);
    }
  }

  /**
   * Records that the call need not try this node again. Throws if no other node could do better.
   * @param {Peer} node @param {unknown} reason
   */
  exclude(node, reason) {
    const answer = reason instanceof Rejected ? reason.answer : null;
    // A success without metadata may be the response of a node, damaged on its way.
    if (answer && answer.status >= 200 && answer.status < 300) this.#suspect("maybe");
    if (answer?.isForeign && !TOO_LARGE.includes(answer.status)) {
      // A proxy may be in the middle of a change, so its answer is only a failed attempt.
      const failure = new Failure(`${answer.status} ${answer.reason}`, "no", answer);
      return this.record(node, failure, false);
    }
    if (reason instanceof Rejected) this.#recordRejection(node, reason.answer);
    else if (reason instanceof HandshakeFailed) {
      this.#handshake ??= `no TLS connection to ${node.url}: ${reason.message}`;
    } else if (!(reason instanceof Undeliverable)) throw reason;
    this.excluded.add(node);
    this.#responses.delete(node);
    this.#said.set(node, reason.message);
  }

  /** Returns the error of a call that no node has served. */
  error() {
    const happened = this.#happened;
    const answers = [...this.#responses.values()].map(({ answer }) => answer);
    const isForeign = answers.every((it) => it.isForeign && it.status < 500 && it.status !== 408);
    const refusal = this.#full ?? answers.find(({ status }) => isForeign || status === 429);
    if (refusal && !this.#isInDoubt) return this.#refused(refusal);
    if (this.#blamesCredentials && !this.#isInDoubt) {
      const [denial] = this.denials.values();
      if (denial) return this.#refused(denial, Denied);
      return new TlsError(this.#handshake + earlierAttempt(happened), { happened });
    }
    const blocked = answers.find((it) => it.needsUpgrade(this.#operation.method));
    const outdated = blocked?.members.nodes ?? [];
    if (outdated.length > 0 && !this.#isInDoubt) {
      return new NeedsUpgrade(outdated, { status: 503, happened });
    }
    const said = [...this.#said].map(([node, text]) => `${node.url}: ${text}`).join(", ");
    const facts = { status: answers[0]?.status, detail: answers[0]?.detail, happened };
    const Kind = this.#isUnsatisfied ? Unsatisfied : Unavailable;
    const reasons = said || "the deadline passed before any node was tried";
    return new Kind(`${this.#asked} ${OUTCOMES[happened]}: ${reasons}`, facts);
  }

  /** True if the latest response of some node says that it lacks a dependency. */
  get #isUnsatisfied() {
    return [...this.#responses.values()].some(({ answer }) => answer.isUnsatisfied);
  }

  get #asked() {
    return `${this.#operation.method} ${this.#operation.path}`;
  }

  get #isInDoubt() {
    return Boolean(this.#operation.once) && this.#happened !== "no";
  }

  /**
   * True if a node has rejected the credentials, and no other node has shown that it might accept
   * them. The call then ends without waiting for nodes that are down.
   */
  get #blamesCredentials() {
    const isRejected = this.denials.size > 0 || this.#handshake !== undefined;
    return isRejected && this.#said.size === this.#nodes.length && this.#responses.size === 0;
  }

  /** @param {Happened} happened */
  #suspect(happened) {
    const isWrite = !isRead(this.#operation);
    if (isWrite && happened !== "no" && this.#happened !== "yes") this.#happened = happened;
  }

  /** @param {Peer} node @param {Answer} answer */
  #recordRejection(node, answer) {
    const Rejection = REJECTIONS.get(answer.reason);
    if (Rejection) throw this.#refused(answer, Rejection);
    if (answer.status === 404 && answer.token) {
      answer.members.detail = "the patch applies only to an existing key";
      throw this.#refused(answer, KeyAbsent);
    }
    if ([401, 403].includes(answer.status)) this.denials.set(node, answer);
    else if (answer.status === 507 || answer.isForeign) this.#full ??= answer;
    else throw this.#refused(answer);
  }

  /** @param {Answer} answer */
  #refused({ status, reason, detail, isForeign }, Kind = Refused) {
    if (reason === "Key is too long") {
      const { length } = [...decodeURIComponent(this.#operation.path.slice("/kvs/".length))];
      detail = `it has ${length} characters; raise --key-max-chars on the replicas`;
    }
    const error = new Kind(this.#asked, reason, { status, detail, happened: this.#happened });
    return Object.assign(error, { isForeign });
  }
}

// ------------------------------------------------------------------------------------------------
// src/time.js
//
// The monotonic clock, and waits that an `AbortSignal` can end.
// ------------------------------------------------------------------------------------------------

function now() {
  return performance.now() / 1000;
}

/**
 * Calls `listener` when the signal is aborted. Returns a function that undoes this.
 * @param {AbortSignal | undefined} signal @param {() => void} listener
 */
function onAbort(signal, listener) {
  if (signal?.aborted) listener();
  signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/**
 * Awaits a promise, or throws the signal's reason.
 * @template T
 * @param {Promise<T>} promise @param {AbortSignal | undefined} signal @returns {Promise<T>}
 */
function abortable(promise, signal) {
  return new Promise((resolve, reject) => {
    const unlink = onAbort(signal, () => reject(signal?.reason));
    promise.then(resolve, reject).finally(unlink);
  });
}

/** @param {number} seconds @param {AbortSignal | undefined} signal */
async function sleep(seconds, signal) {
  let timer;
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, Math.max(0, seconds * 1000));
  });
  try {
    await abortable(elapsed, signal);
  } finally {
    clearTimeout(timer);
  }
}

// ------------------------------------------------------------------------------------------------
// src/probes.js
//
// Finds out in the background whether nodes respond, so that no call has to wait for a frozen one.
// ------------------------------------------------------------------------------------------------

/** A node that has failed is tried last for this long. A silent one is then probed. */
const REST = 30;
/** A node of another region answers a probe within this time, also on a new connection. */
const SCREEN_WAIT = 0.5;

class Probes {
  #silence;
  /** @type {Map<Peer, Promise<void>>} */
  #pending = new Map();

  /** @param {number} silence A probe is abandoned after this silence. */
  constructor(silence) {
    this.#silence = silence;
  }

  /**
   * Probes the nodes that have no probe yet. Each promise is fulfilled if its node responds.
   * @param {Peer[]} nodes
   */
  start(nodes) {
    const probe = (/** @type {Peer} */ node) => {
      const result = this.#probe(node);
      this.#pending.set(node, result);
      result.catch(() => {}).then(() => this.#pending.delete(node));
      return result;
    };
    return nodes.filter((node) => !this.#pending.has(node)).map(probe);
  }

  /**
   * Probes the silent nodes whose rest is over. They go on resting until they respond.
   * @param {Peer[]} nodes
   */
  revisit(nodes) {
    const due = nodes.filter((node) => node.isSilent && node.restsUntil <= now());
    for (const node of due) node.restsUntil = now() + REST;
    this.start(due);
  }

  /**
   * Marks as silent the nodes that have not responded lately, and do not respond in a moment.
   * @param {Peer[]} nodes
   */
  async screen(nodes) {
    const unproven = nodes.filter((node) => !node.isSilent && !node.hasRespondedLately);
    if (unproven.length === 0) return;
    this.start(unproven);
    await awaitAtMost(SCREEN_WAIT, Promise.allSettled(unproven.map((it) => this.#pending.get(it))));
    for (const node of unproven.filter((it) => !it.hasRespondedLately)) {
      [node.restsUntil, node.isSilent] = [now() + REST, true];
    }
  }

  /** @param {Peer} node */
  async #probe(node) {
    const step = this.#silence;
    const limits = { step, deadline: now() + 2 * step, hasAlternative: false };
    // A proxy may serve only the routes for keys, and refuse this one.
    await node.ask({ method: "GET", path: "/health" }, limits);
    if (node.isSilent) [node.restsUntil, node.isSilent] = [0, false];
  }
}

/** @param {number} seconds @param {Promise<unknown>} promise Its outcome is ignored. */
async function awaitAtMost(seconds, promise) {
  const waiting = new AbortController();
  await Promise.race([promise, sleep(seconds, waiting.signal)]).catch(() => {});
  waiting.abort();
}

// ------------------------------------------------------------------------------------------------
// src/outage.js
//
// Lets calls fail at once while no node responds.
//
// An outage begins when a call has waited out its deadline, and no node has responded to any call
// meanwhile. It ends with the first response. A call that fails fast looks for that response by a
// probe in the background, and waits only a moment for it.
// ------------------------------------------------------------------------------------------------

/** A nearby node answers a probe within this time, so the first call after its return is served. */
const PROBE_WAIT = 0.1;

class Outage {
  #nodes;
  #probes;
  #respondedAt = -Infinity;
  /** @type {string | null} The error of the call that began the outage. */
  #cause = null;

  /** @param {Peer[]} nodes @param {Probes} probes */
  constructor(nodes, probes) {
    this.#nodes = nodes;
    this.#probes = probes;
  }

  get hasBegun() {
    return this.#cause !== null;
  }

  /** Records a response of a node. */
  end() {
    [this.#respondedAt, this.#cause] = [now(), null];
  }

  /**
   * Records that a call which began at this time has reached its deadline.
   * @param {Error} error @param {number} began
   */
  suspect(error, began) {
    if (error instanceof Unavailable && this.#respondedAt < began) this.#cause = error.message;
  }

  /**
   * Throws `Unavailable` unless the outage ends at once.
   * @param {string} asked
   */
  async check(asked) {
    const responded = Promise.any(this.#probes.start(this.#nodes)).then(() => this.end());
    await awaitAtMost(PROBE_WAIT, responded);
    if (!this.hasBegun) return;
    throw new Unavailable(`${asked} was not done: no node has responded since ${this.#cause}`);
  }
}

// ------------------------------------------------------------------------------------------------
// src/event-stream.js
//
// Reads and parses server-sent events, the format of a watch's response.
// ------------------------------------------------------------------------------------------------

/** A program that spends this long on the events of one read may have fallen behind. */
const BEHIND_AFTER = 0.005;
/** One read takes no more of the bytes that have arrived. */
const BATCH_MAX_BYTES = 4 << 20;

/** @param {Response} response */
function isEventStream({ status, headers }) {
  return status === 200 && /^text\/event-stream\b/i.test(headers.get("Content-Type") ?? "");
}

/** @typedef {{name: string, id: string, data: string}} ServerEvent */

/** The server-sent events of one open response. An event that is cut off is never returned. */
class EventStream {
  #reader;
  #patience;
  #silence;
  #decoder = new TextDecoder();
  #partialLine = "";
  #followsCr = false;
  #name = "";
  #id = "";
  /** @type {string[]} */
  #data = [];
  /** @type {Promise<Uint8Array | undefined> | undefined} The next chunk, once it is asked for. */
  #pending;
  #returnedAt = Infinity;
  /** True once the node has ended the stream in good order. */
  hasEndedCleanly = false;

  /** @param {ReadableStream<Uint8Array>} body @param {Patience} patience @param {number} silence */
  constructor(body, patience, silence) {
    this.#reader = body.getReader();
    this.#patience = patience;
    this.#silence = silence;
  }

  /**
   * Waits for more bytes, and returns the events that they complete. A program that is behind gets
   * all events that have arrived. Returns null if the stream has ended, broken or fallen silent.
   */
  async read() {
    const isBehind = now() - this.#returnedAt > BEHIND_AFTER;
    // The time that the program spends between two reads is not the node's silence.
    this.#patience.restart(this.#silence);
    let [chunk, text, bytes] = [await this.#nextChunk(), "", 0];
    this.#patience.pause();
    if (!chunk) return null;
    while (chunk) {
      this.#pending = undefined;
      text += this.#decoder.decode(chunk, { stream: true });
      bytes += chunk.length;
      chunk = isBehind && bytes < BATCH_MAX_BYTES ? await this.#arrivedChunk() : undefined;
    }
    this.#returnedAt = now();
    return this.#parse(text);
  }

  close() {
    this.#patience.cutOff();
  }

  /** Returns the same chunk until it is taken, and none at the end of the stream. */
  #nextChunk() {
    const taken = (/** @type {ReadableStreamReadResult<Uint8Array>} */ { done, value }) => {
      this.hasEndedCleanly = done;
      return value;
    };
    return (this.#pending ??= this.#reader.read().then(taken, () => undefined));
  }

  /** Gives the runtime one turn of its event loop to deliver bytes that it already has. */
  #arrivedChunk() {
    return Promise.race([this.#nextChunk(), sleep(0, undefined).then(() => undefined)]);
  }

  /**
   * Returns the events that this text completes.
   * @param {string} text
   */
  #parse(text) {
    const lines = text.slice(this.#followsCr && text[0] === "\n" ? 1 : 0).split(/\r\n|\r|\n/);
    this.#followsCr = text.endsWith("\r");
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? "";
    return lines.flatMap((line) => (line ? this.#addField(line) : this.#endEvent()));
  }

  /** @param {string} line */
  #addField(line) {
    const [field] = line.split(":", 1);
    const value = line.slice(field.length + 1).replace(/^ /, "");
    if (field === "data") this.#data.push(value);
    else if (field === "event") this.#name = value;
    else if (field === "id") this.#id = value;
    return [];
  }

  #endEvent() {
    const event = { name: this.#name, id: this.#id, data: this.#data.join("\n") };
    [this.#name, this.#data] = ["", []];
    return event.data ? [event] : [];
  }
}

// ------------------------------------------------------------------------------------------------
// src/patience.js
//
// The timeout of one request, which follows the progress of its upload and its response.
// ------------------------------------------------------------------------------------------------

/** Sent bytes are assumed to reach the node at 1 Mbit/s. `fetch` reports no upload progress. */
const UPLOAD_BYTES_PER_S = 125_000;
/** A slower response is abandoned if another node is left to try. */
const RESPONSE_BYTES_PER_S = 8_000;
/** A timer that is later than this shows that the program was busy or suspended. */
const TIMER_SLACK = 0.1;

/**
 * The limits of one attempt.
 * @typedef {object} Limits
 * @property {number} step The longest silence.
 * @property {number} deadline The end of the whole call, by `now`.
 * @property {boolean} hasAlternative The call has yet to try another node, and must leave it time.
 * @property {"refuse" | "waive"} [missing] The wish for the case that the node lacks a dependency:
 *   wait only for a write that is on its way, or skip one whose writer is down.
 * @property {AbortSignal} [signal]
 */

/**
 * Aborts one request when its node has been silent for too long, or its call is aborted.
 *
 * A fixed limit would either abandon a large value on a slow link, or wait long for a frozen node.
 */
class Patience {
  #controller = new AbortController();
  #limits;
  #unlink;
  /** The node's silence is counted from this time, which may be in the future. */
  #silentSince = now();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  signal = this.#controller.signal;
  hasExpired = false;

  /** @param {Limits} limits */
  constructor(limits) {
    this.#limits = limits;
    this.#unlink = onAbort(limits.signal, () => this.#controller.abort());
    this.#arm();
  }

  /** @param {number} bytes */
  sent(bytes) {
    const allowanceMax = this.#limits.hasAlternative ? 2 * this.#limits.step : Infinity;
    this.#silentSince = now() + Math.min(bytes / UPLOAD_BYTES_PER_S, allowanceMax);
    this.#arm();
  }

  /** @param {number} bytes */
  received(bytes) {
    const earned = this.#silentSince + bytes / RESPONSE_BYTES_PER_S;
    this.#silentSince = this.#limits.hasAlternative ? Math.min(now(), earned) : now();
    this.#arm();
  }

  /**
   * Allows a silence of this length from now on, without a deadline.
   * @param {number} step
   */
  restart(step) {
    this.#limits = { step, deadline: Infinity, hasAlternative: false };
    this.received(0);
  }

  pause() {
    clearTimeout(this.#timer);
  }

  end() {
    this.pause();
    this.#unlink();
  }

  /** Closes the connection of a response that is still open. */
  cutOff() {
    this.end();
    this.#controller.abort();
  }

  #arm(mayExtend = true) {
    this.pause();
    const due = Math.min(this.#silentSince + this.#limits.step, this.#limits.deadline);
    const expire = () => {
      if (mayExtend && now() - due > TIMER_SLACK) {
        // Timers run before I/O, so the response may have been waiting all along.
        this.#silentSince = now();
        this.#arm(false);
      } else {
        this.hasExpired = true;
        this.#controller.abort();
      }
    };
    this.#timer = setTimeout(expire, Math.max(1, Math.ceil((due - now()) * 1000)));
  }
}

// ------------------------------------------------------------------------------------------------
// src/runtime.js
//
// Detects Node.js and supplies its modules. They are looked up at run time, because browsers and
// bundlers would fail on an import.
// ------------------------------------------------------------------------------------------------

const PROCESS = Reflect.get(globalThis, "process");
/** Only Node.js says why a request has failed. A browser hides the cause from scripts. */
const IS_NODE_JS = Boolean(PROCESS?.versions?.node);
/** Deno and Bun imitate the modules, and are not known to apply their TLS options. */
const HAS_NODE_MODULES =
  IS_NODE_JS && "getBuiltinModule" in PROCESS && !PROCESS.versions.deno && !PROCESS.versions.bun;

/** @param {string} name @returns {any} */
function nodeModule(name) {
  return PROCESS.getBuiltinModule(`node:${name}`);
}

// ------------------------------------------------------------------------------------------------
// src/peer.js
//
// One request to one node: its headers, its timeout, and what its failure proves about a write.
// ------------------------------------------------------------------------------------------------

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
class Peer {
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

// ------------------------------------------------------------------------------------------------
// src/ca-file.js
//
// The `caFile` option: HTTPS connections that trust the certificates of a PEM file. Node.js only.
// ------------------------------------------------------------------------------------------------

/** An idle connection is closed after this time, before its server is likely to close it. */
const IDLE_MAX = 4;
/** A system's whole bundle of certificates is a tenth of this. */
const CA_FILE_MAX_BYTES = 4 * 1024 * 1024;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[\s\w+/=]+-----END CERTIFICATE-----/g;

/** The certificates to trust: the last valid contents of a PEM file. */
class CaFile {
  #path;
  #text = "";
  #context;

  /** @param {string} path */
  constructor(path) {
    // A change of the working directory must not lose the file.
    this.#path = nodeModule("path").resolve(wellFormed(path, "caFile"));
    try {
      this.#context = this.#load();
    } catch (error) {
      const { code, message } = /** @type {any} */ (error);
      const name = /causet_\w{16}/.test(path) ? "(its name looks like a token)" : path;
      throw new TypeError(`the CA file ${name} ${code ? `cannot be read: ${code}` : message}`);
    }
  }

  /** Returns an agent of `node:https` that reads the file again for each new connection. */
  agent() {
    const [tls, { Agent }] = [nodeModule("tls"), nodeModule("https")];
    const agent = new Agent({ keepAlive: true, timeout: IDLE_MAX * 1000 });
    // Only the subjectAltName names a host, as in the other libraries.
    const checkServerIdentity = (/** @type {string} */ host, /** @type {object} */ certificate) =>
      tls.checkServerIdentity(host, { ...certificate, subject: {} });
    // The agent's own method resumes TLS sessions, which would outlast a change of the file.
    agent.createConnection = (/** @type {object} */ options) => {
      const checks = { secureContext: this.#reload(), rejectUnauthorized: true };
      return tls.connect({ ...options, ...checks, checkServerIdentity }).setNoDelay();
    };
    return agent;
  }

  #reload() {
    try {
      // A pipe is not read again, because that could block.
      if (nodeModule("fs").statSync(this.#path).isFile()) this.#context = this.#load();
    } catch {
      // The file may be in the middle of its replacement.
    }
    return this.#context;
  }

  /** @returns {unknown} */
  #load() {
    const text = this.#read();
    if (this.#context && text === this.#text) return this.#context;
    const count = text.split("-----BEGIN CERTIFICATE-----").length - 1;
    if (count === 0) throw new Error("has no certificate; expected PEM");
    // Node.js would skip a damaged certificate without an error.
    const ca = (text.match(CERTIFICATE) ?? []).filter(isCertificate);
    if (ca.length < count) throw new Error("has an incomplete or damaged certificate");
    // A certificate that is itself in the file needs no issuer.
    const context = nodeModule("tls").createSecureContext({ ca, allowPartialTrustChain: true });
    this.#text = text;
    return context;
  }

  #read() {
    const [fs, bytes] = [nodeModule("fs"), new Uint8Array(CA_FILE_MAX_BYTES + 1)];
    const file = fs.openSync(this.#path);
    let size = 0;
    try {
      for (let count = 1; count > 0 && size < bytes.length; size += count) {
        count = fs.readSync(file, bytes.subarray(size));
      }
    } finally {
      fs.closeSync(file);
    }
    if (size > CA_FILE_MAX_BYTES) throw new Error("is larger than 4 MiB");
    // PEM is ASCII, so in UTF-16 of either byte order it is enough to drop the zero bytes.
    return new TextDecoder().decode(bytes.subarray(0, size)).replaceAll("\0", "");
  }
}

/** @param {string} pem */
function isCertificate(pem) {
  try {
    return Boolean(new (nodeModule("crypto").X509Certificate)(pem));
  } catch {
    return false;
  }
}

// ------------------------------------------------------------------------------------------------
// src/transport.js
//
// Sends one HTTP request.
//
// `fetch` sends no body with a GET, and takes no CA file. Node.js has modules that can do both.
// ------------------------------------------------------------------------------------------------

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
class Transport {
  #fetch;
  /** @type {unknown} Is present if HTTPS uses a CA file. */
  #agent;

  /** @param {import("./causet.js").SessionOptions} options @param {boolean} hasHttps */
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

// ------------------------------------------------------------------------------------------------
// src/cluster.js
//
// Failover: one call at all nodes, in order of their health, until the deadline.
// ------------------------------------------------------------------------------------------------

/** An attempt is abandoned after this silence. It doubles whenever all nodes have timed out. */
const SILENCE = 2;
/** No retry starts this close to the deadline: it would only leave a write in doubt. */
const RETRY_MARGIN = 0.05;
/** The margin for asking a node again with a write that must not be applied twice. */
const ONCE_MARGIN = 0.5;
/** The pause before all nodes are tried again. It doubles each time. */
const PAUSE = 0.05;
const PAUSE_MAX = 1;
/** An address without a scheme that names this machine. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\]):\d+(\/|$)/i;

/**
 * Returns the URL of a node, without a final slash.
 * @param {string | URL} address @param {boolean} needsScheme @param {boolean} hasToken
 */
function baseUrl(address, needsScheme, hasToken) {
  const text = String(address).trim();
  if (/^[^/]*(\/\/[^/]*)?@|causet_\w{32}/.test(text)) {
    throw new TypeError("a node's address has a user name or a token; give the token separately");
  }
  // A forgotten scheme must not mean plaintext.
  const scheme = hasToken && !LOOPBACK.test(text) ? "https" : "http";
  const url = /^[^/]+:\d+(\/|$)/.test(text) ? `${scheme}://${text}` : text;
  if (needsScheme && url !== text && scheme === "http") {
    throw new TypeError(`a CA file was given, but ${text} has no scheme; write https://${text}`);
  }
  try {
    if (/^https?:\/\/[^/?#][^?#]*$/i.test(url)) return new URL(url).href.replace(/\/+$/, "");
  } catch {
    // The error below says more than that of `URL`.
  }
  const expected = "HOST:PORT, or an http or https URL without a query";
  throw new TypeError(`a node is ${expected}, not ${JSON.stringify(text)}`);
}

/** @param {unknown} error */
function isFromNode(error) {
  const answer = error instanceof Failure || error instanceof Rejected ? error.answer : null;
  return answer?.isForeign === false;
}

/** Asks one node after another until one serves the call. */
class Cluster {
  #nodes;
  #transport;
  #outage;
  #probes = new Probes(SILENCE);

  /**
   * @param {Iterable<string | URL>} addresses
   * @param {import("./causet.js").SessionOptions} options
   */
  constructor(addresses, options) {
    const { token, deadline = 10, caFile } = options;
    const tokens = new TokenSource(token);
    const urls = new Set(
      Array.from(addresses, (address) => baseUrl(address, Boolean(caFile), Boolean(token))),
    );
    this.#transport = new Transport(options, [...urls].some((url) => url.startsWith("https:")));
    this.#nodes = Array.from(urls, (url) => new Peer(url, tokens, this.#transport));
    this.#outage = new Outage(this.#nodes, this.#probes);
    this.deadline = deadline;
    if (urls.size === 0) throw new TypeError("a session needs at least one node");
    if (typeof deadline !== "number" || !(deadline > 0)) {
      throw new RangeError(`deadline is a number of seconds above 0, not ${deadline}`);
    }
  }

  /**
   * @param {Operation} operation @param {Needed} needed
   * @param {{signal?: AbortSignal, began?: number, failsFast?: boolean}} options
   */
  ask(operation, needed, options) {
    return this.run(
      operation,
      (node, route, limits) => new Attempt(node, route, limits, needed).run(operation),
      options,
    );
  }

  /**
   * Returns the result of the first attempt that succeeds.
   * @template T
   * @param {Operation} operation
   * @param {(node: Peer, route: Route, limits: Limits) => Promise<T>} attempt
   * @param {{signal?: AbortSignal, last?: Peer, began?: number, failsFast?: boolean}} options
   *   `last` follows the other healthy nodes. The deadline counts from `began`.
   */
  async run(operation, attempt, { signal, last, began = now(), failsFast }) {
    signal?.throwIfAborted();
    if (failsFast && this.#outage.hasBegun) {
      await this.#outage.check(`${operation.method} ${operation.path}`);
    }
    const deadline = began + this.deadline;
    const lastStart = deadline - Math.min(RETRY_MARGIN, this.deadline / 2);
    const againMargin = operation.once ? Math.min(ONCE_MARGIN, this.deadline / 4) : 0;
    const ends = { first: lastStart, again: Math.min(lastStart, deadline - againMargin) };
    const failures = new Failures(operation, this.#nodes);
    const routes = this.#nodes.map(() => new Route(this.#transport));
    const dueIn = () => operation.waiver?.dueIn(failures) ?? Infinity;
    for await (const node of this.#turns(ends, { signal, last, dueIn })) {
      const silent = this.#nodes.filter((it) => it.isSilent);
      if (!failures.mayTry(node, silent)) continue;
      const step = SILENCE * 2 ** Math.min(Math.floor(failures.timeouts / this.#nodes.length), 8);
      /** @type {Limits} */
      const limits = { step, deadline, hasAlternative: failures.hasUntriedBesides(node), signal };
      limits.missing = operation.waiver?.wish(failures, silent);
      try {
        const result = await attempt(node, routes[this.#nodes.indexOf(node)], limits);
        [node.restsUntil, node.isSilent] = [0, false];
        this.#outage.end();
        // A denial counts only now: a request that all nodes deny must not change their order.
        for (const denier of failures.denials.keys()) denier.restsUntil = now() + REST;
        return result;
      } catch (error) {
        signal?.throwIfAborted();
        if (isFromNode(error)) this.#outage.end();
        node.isSilent = error instanceof Failure && !error.answer;
        if (error instanceof Failure) {
          failures.record(node, error, now() >= deadline - RETRY_MARGIN);
        } else {
          // A node that refuses the request itself has not failed.
          node.restsUntil = 0;
          failures.exclude(node, error);
        }
      }
      if (!failures.denials.has(node)) node.restsUntil = now() + REST;
      if (failures.isFinal) throw failures.error();
      // The member that is down may be one of the other nodes.
      if (failsFast && failures.downtime > 0) await this.#probes.screen(this.#nodes);
    }
    const error = failures.error();
    this.#outage.suspect(error, began);
    throw error;
  }

  /**
   * Returns the nodes in the user's order, with those that have failed lately at the end.
   * @param {Peer} [last]
   */
  inOrder(last) {
    const time = now();
    const rank = (/** @type {Peer} */ node) => Math.max(node.restsUntil, time);
    const byRank = (/** @type {Peer} */ a, /** @type {Peer} */ b) =>
      rank(a) - rank(b) || Number(a === last) - Number(b === last);
    return [...this.#nodes].sort(byRank);
  }

  /**
   * Yields all nodes, again and again, until the time is over. At first, silent ones come last.
   * @param {{first: number, again: number}} ends The ends of the first round and of later ones.
   * @param {{signal?: AbortSignal, last?: Peer, dueIn: () => number}} options `dueIn` caps pauses.
   */
  async *#turns(ends, { signal, last, dueIn }) {
    let end = ends.first;
    for (let pause = PAUSE; ; pause = Math.min(2 * pause, PAUSE_MAX)) {
      this.#probes.revisit(this.#nodes);
      const order = this.inOrder(last);
      if (pause === PAUSE) order.sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
      for (const node of order) {
        if (now() >= end) return;
        yield node;
      }
      end = ends.again;
      const [wait, left] = [Math.min(pause, dueIn()), end - now()];
      await sleep(Math.min(wait, left), signal);
      // The clock must not decide this, because a timer may fire early.
      if (wait >= left) return;
    }
  }
}

// ------------------------------------------------------------------------------------------------
// src/batch-progress.js
//
// Decides which writes of a batch are sent again, after a shard has not served them.
//
// A node never repeats a write whose owner has fallen silent, because only the client knows whether
// that is safe. In the next request, the node avoids that owner.
// ------------------------------------------------------------------------------------------------

/** No repetition starts this close to the deadline. It would only leave more writes in doubt. */
const REPETITION_MARGIN = 0.5;

/**
 * True for a failure that may pass by itself.
 * @param {WriteResult | undefined} result
 */
function isPassing(result) {
  return result?.status === 503 && ![LEVEL_BLOCKED, OWNERS_OUTDATED].includes(result.error ?? "");
}

/** @param {WriteResult | undefined} result */
function hasSucceeded(result) {
  return result?.error === null;
}

/** The latest result of each write of one batch. */
class BatchProgress {
  #writes;
  #isOrdered;
  /** @type {(WriteResult | undefined)[]} A write that was not attempted has none. */
  #results;
  /** It is infinite once a whole request has failed. */
  #pause = PAUSE;

  /** @param {import("./causet.js").Write[]} writes @param {boolean} isOrdered */
  constructor(writes, isOrdered) {
    this.#writes = writes;
    this.#isOrdered = isOrdered;
    this.#results = writes.map(() => undefined);
  }

  /**
   * Records the response to the writes with these indexes.
   * @param {number[]} indexes @param {WriteResult[]} results
   */
  record(indexes, results) {
    for (const [at, result] of results.slice(0, indexes.length).entries()) {
      const staysInDoubt = result.error && this.#isInDoubt(indexes[at]);
      this.#results[indexes[at]] = staysInDoubt ? { ...result, happened: "maybe" } : result;
    }
  }

  /**
   * Records that no node has served a repetition, which ends the batch.
   * @param {number[]} indexes @param {{happened: string, message: string}} error
   */
  abandon(indexes, { happened, message: error }) {
    this.#pause = Infinity;
    const blank = { version: null, value: null, detail: null, ttl: null };
    for (const at of happened === "no" ? [] : indexes) {
      const { key } = this.#writes[at];
      this.#results[at] = { key, status: 503, error, happened: "maybe", ...blank };
    }
  }

  /**
   * Returns the indexes of the writes to send again, and the pause before that.
   * @param {number} left The time until the deadline.
   */
  nextRound(left) {
    const [pause, all] = [this.#pause, [...this.#writes.keys()]];
    let pending = all.filter((at) => isPassing(this.#results[at]));
    if (pending.length === 0 || pause + REPETITION_MARGIN >= left) return null;
    this.#pause = Math.min(2 * pause, PAUSE_MAX);
    if (this.#isOrdered) {
      if (!this.#results.slice(0, pending[0]).every(hasSucceeded)) return null;
      pending = all.slice(pending[0]);
    }
    return pending.every((at) => this.#isSafe(at)) ? { pending, pause } : null;
  }

  /** Returns the results, or throws `Incomplete`. */
  finish() {
    const results = this.#results.flatMap((it) => it ?? []);
    if (!this.#results.every(hasSucceeded)) throw new Incomplete(results);
    return results;
  }

  /** @param {number} at */
  #isSafe(at) {
    const write = this.#writes[at];
    return !this.#isInDoubt(at) || (write.ifUnchanged === undefined && !mayCountTwice(write));
  }

  /** @param {number} at */
  #isInDoubt(at) {
    return this.#results[at]?.happened === "maybe";
  }
}

// ------------------------------------------------------------------------------------------------
// src/options.js
//
// Refuses the options that a call does not have, because ignoring one could change its effect.
// ------------------------------------------------------------------------------------------------

const WRITE_OPTIONS = "ifUnchanged, replicas, signal";
const PATCH_OPTIONS = "ifUnchanged, ifExists, ttl, expire, replicas, signal";
const PAGE_OPTIONS = "prefix, after, reverse, values, limit, signal";

/** The form of each call, which ends with the names of its options. */
const FORMS = {
  Session: "new Session(nodes, { token, metadata, deadline, preferAvailable, caFile, fetch })",
  another: "another({ waitForMissing, waivedUntil, failsFast })",
  get: "get(key, { signal })",
  put: "put(key, value, { ifUnchanged, ttl, replicas, signal })",
  delete: "delete(key, { ifUnchanged, force, replicas, signal })",
  touch: `touch(key, ttl, { ${WRITE_OPTIONS} })`,
  increment: `increment(key, amount, { id, ${PATCH_OPTIONS} })`,
  updateFields: `updateFields(key, fields, { ${PATCH_OPTIONS} })`,
  add: `add(key, members, { ${PATCH_OPTIONS} })`,
  remove: `remove(key, members, { ${PATCH_OPTIONS} })`,
  getMany: "getMany(keys, { signal })",
  writeMany: "writeMany([{ key, value, ifUnchanged, ttl }], { ordered, replicas, signal })",
  count: "count({ prefix, signal })",
  deletePrefix: "deletePrefix(prefix, { force, onProgress, replicas, signal })",
  list: `list({ atMost, ${PAGE_OPTIONS} })`,
  listPage: `listPage({ ${PAGE_OPTIONS} })`,
  watch: "watch({ prefix, values, cursor, onInterrupt, signal })",
  mirror: "mirror({ prefix, signal })",
  waitFor: "waitFor(condition, { signal })",
};

const OF_WRITES = ["id", "force", "ordered", ...PATCH_OPTIONS.split(", ")];
const OF_QUERIES = [...OF_WRITES, "values", "reverse", "limit", "onInterrupt"];

/**
 * The options of related calls that a call ignores, so that a program can use one object for both.
 * @type {Partial<Record<keyof FORMS, string[]>>}
 */
const HARMLESS = {
  get: OF_WRITES,
  getMany: OF_WRITES,
  count: [...OF_QUERIES, "after", "atMost"],
  list: OF_QUERIES,
  listPage: OF_QUERIES,
  watch: OF_QUERIES,
  mirror: [...OF_QUERIES, "cursor"],
  waitFor: [...OF_QUERIES, "prefix"],
  deletePrefix: ["ordered", "values", "reverse"],
};

/**
 * Returns the options of a call, or throws an error that shows its form.
 * @template T
 * @param {keyof FORMS} call @param {T} options @returns {T}
 */
function checkedOptions(call, options) {
  const form = FORMS[call];
  if (!isObject(options)) throw new TypeError(`the options are an object, as in ${form}`);
  if ("version" in options && form.includes("ifUnchanged")) {
    throw new TypeError(`an entry is not an options object; pass it as ifUnchanged in ${form}`);
  }
  const isStray = (/** @type {string} */ name) =>
    !optionsIn(form).includes(name) && !HARMLESS[call]?.includes(name);
  const stray = Object.keys(options).find(isStray);
  if (stray !== undefined) throw new TypeError(`there is no option ${stray}; write ${form}`);
  checkCount("replicas", options.replicas, 1);
  checkCount("atMost", options.atMost, 0);
  return options;
}

/** @param {string} form */
function optionsIn(form) {
  return form.slice(form.lastIndexOf("{ ") + 2, -" })".length).split(", ");
}

/** @param {string} name @param {any} count @param {number} least */
function checkCount(name, count, least) {
  if (count === undefined || (Number.isSafeInteger(count) && count >= least)) return;
  throw new RangeError(`${name} is an integer${least ? " above 0" : ", 0 or more"}, not ${count}`);
}

// ------------------------------------------------------------------------------------------------
// src/mirror.js
//
// A local map that a watch keeps current.
//
// After a reset, the new listing is collected apart from the visible keys, and replaces them at the
// next `synced`. Readers therefore never see a half-filled copy.
// ------------------------------------------------------------------------------------------------

/** `synced` comes about once a second. Without one for this long, the copy may be stale. */
const CURRENT_FOR = 3;

class Mirror {
  #watch;
  /** @type {Map<string, PutEvent>} */
  #contents = new Map();
  /** @type {Map<string, PutEvent> | null} The new contents between a `reset` and its `synced`. */
  #replacement = null;
  #currentUntil = -Infinity;
  #isRunning = true;
  /** @type {unknown} The cause of a stop, or of a denial that lasts. */
  #error = null;
  /** @type {Array<() => void>} */
  #waiting = [];

  /** @param {Watch} watch */
  constructor(watch) {
    this.#watch = watch;
  }

  /**
   * Returns the mirror once it is complete.
   * @param {(recover: (error: unknown) => boolean) => Watch} open
   */
  static async start(open) {
    let isLoaded = false;
    /** @type {Mirror} */
    const mirror = new Mirror(open((error) => isLoaded && mirror.#recover(error)));
    while (!isLoaded) isLoaded = ["synced", null].includes(await mirror.#step());
    mirror.#follow();
    return mirror;
  }

  get isCurrent() {
    return this.#isRunning && !this.#error && now() < this.#currentUntil;
  }

  get size() {
    return this.#read().size;
  }

  /** @param {string} key */
  has(key) {
    return this.#read().has(key);
  }

  /** @param {string} key */
  get(key) {
    return this.#read().get(key)?.value;
  }

  /** @returns {Map<string, Json>} */
  snapshot() {
    return new Map(Array.from(this.#read(), ([key, { value }]) => [key, value ?? null]));
  }

  /**
   * @param {(mirror: import("./causet.js").Mirror) => unknown} condition
   * @param {import("./causet.js").CallOptions} options
   */
  async waitFor(condition, options = {}) {
    const { signal } = checkedOptions("waitFor", options);
    while (true) {
      this.#read();
      if (condition(this)) return true;
      if (!this.#isRunning) return false;
      await abortable(new Promise((resolve) => this.#waiting.push(() => resolve(null))), signal);
    }
  }

  close() {
    this.#isRunning = false;
    this.#watch.close();
  }

  #read() {
    if (this.#error) throw this.#error;
    return this.#contents;
  }

  async #follow() {
    try {
      while (await this.#step());
    } catch (error) {
      this.#error = error;
    }
    this.#isRunning = false;
    this.#wake();
  }

  /** Applies the next event and returns its type, or null once the watch is closed. */
  async #step() {
    const { value: event } = await this.#watch.next();
    if (!event) return null;
    this.#apply(event);
    this.#error = null;
    this.#wake();
    return event.type;
  }

  /** @param {WatchEvent} event */
  #apply(event) {
    const target = this.#replacement ?? this.#contents;
    if (event.type === "reset") {
      [this.#replacement, this.#currentUntil] = [new Map(), -Infinity];
    } else if (event.type === "synced") {
      [this.#contents, this.#replacement] = [target, null];
      this.#currentUntil = event.unreachable > 0 ? -Infinity : now() + CURRENT_FOR;
    } else if (event.type === "put") {
      target.set(event.key, event);
    } else {
      target.delete(event.key);
    }
  }

  /**
   * True if the watch should go on despite this error.
   * @param {unknown} error
   */
  #recover(error) {
    if (error instanceof Denied) {
      this.#error = error;
      this.#wake();
    }
    return error instanceof Denied || error instanceof Unsatisfied;
  }

  #wake() {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

// ------------------------------------------------------------------------------------------------
// src/turnstile.js
//
// Limits the calls that one session has in flight.
//
// `fetch` opens a connection for each request that it cannot send at once. Thousands of them would
// exhaust the sockets, and keep the program too busy to read any response in time.
// ------------------------------------------------------------------------------------------------

const IN_FLIGHT_MAX = 32;

/** Admits calls in the order of their arrival. */
class Turnstile {
  #inFlight = 0;
  /** @type {Set<() => void>} */
  #waiting = new Set();

  /**
   * Needs no timer: each call in front ends by its deadline, which is earlier than this call's.
   * @template T
   * @param {() => Promise<T>} call @param {AbortSignal | undefined} signal
   */
  async run(call, signal) {
    if (this.#inFlight < IN_FLIGHT_MAX) this.#inFlight++;
    else await this.#awaitTurn(signal);
    try {
      return await call();
    } finally {
      this.#leave();
    }
  }

  /** @param {AbortSignal | undefined} signal */
  async #awaitTurn(signal) {
    let admit = () => {};
    const turn = new Promise((resolve) => (admit = () => resolve(null)));
    this.#waiting.add(admit);
    try {
      await abortable(turn, signal);
    } catch (error) {
      if (!this.#waiting.delete(admit)) this.#leave();
      throw error;
    }
  }

  /** Passes the place on to the next call, if one waits. */
  #leave() {
    const [next] = this.#waiting;
    if (this.#waiting.delete(next)) next();
    else this.#inFlight--;
  }
}

// ------------------------------------------------------------------------------------------------
// src/waiver.js
//
// Decides when a call that prefers availability skips a missing write.
//
// The call first tries every node, and waits for the session's `waitForMissing`. A session pays
// that wait once: after a waiver, it does not wait again for any write that it had seen by then.
// The time for which the writer has been down counts towards the wait.
// ------------------------------------------------------------------------------------------------

/** A node holds a request that asks it to wait for this long. */
const NODE_WAIT = 1;

/** The state of one call. */
class Waiver {
  #context;
  #wait;
  #waitEnds;
  #hasAsked = false;

  /** @param {Context} context @param {number} wait */
  constructor(context, wait) {
    this.#context = context;
    this.#wait = wait;
    this.#waitEnds = now() + wait;
  }

  /**
   * Returns the `missing` of the next attempt's limits.
   * @param {Failures} failures @param {Peer[]} silent The nodes that have lately not responded.
   * @returns {"refuse" | "waive" | undefined}
   */
  wish(failures, silent) {
    const left = this.#waitLeft(failures);
    // Only a refusal tells whether the session has waited for the write before.
    if (left >= NODE_WAIT && failures.newestMissing !== null) return undefined;
    if (left > 0 || !failures.hasTriedAllBut(silent)) return "refuse";
    this.#hasAsked = true;
    return "waive";
  }

  /**
   * Returns the time until the first request for a waiver, which no pause may delay.
   * @param {Failures} failures
   */
  dueIn(failures) {
    return failures.newestMissing === null || this.#hasAsked ? Infinity : this.#waitLeft(failures);
  }

  /** @param {Failures} failures */
  #waitLeft({ newestMissing, downtime }) {
    const isKnown = newestMissing !== null && newestMissing <= this.#context.waivedUntil;
    return isKnown ? 0 : Math.max(0, Math.min(this.#waitEnds - now(), this.#wait - downtime));
  }
}

// ------------------------------------------------------------------------------------------------
// src/backlog.js
//
// Skips the states that a slow program need not see, among the events that have already arrived.
//
// Only the last event of each key remains, at its own place, so every cursor still describes what
// was delivered. A `synced` that followed a skipped event would claim a state that the program
// lacks, so it moves to the end. Nothing moves across a `reset`.
// ------------------------------------------------------------------------------------------------

/** @param {WatchEvent[]} events */
function withoutSuperseded(events) {
  /** @type {WatchEvent[][]} */
  const runs = [[]];
  for (const event of events) {
    if (event.type === "reset") runs.push([]);
    runs[runs.length - 1].push(event);
  }
  return runs.flatMap(thinned);
}

/** @param {WatchEvent[]} run */
function thinned(run) {
  const last = new Map(run.map((event, at) => ["key" in event && event.key, at]));
  /** @type {WatchEvent[]} */
  const kept = [];
  // The place of the last event that stands for one that was skipped so far.
  let owedUntil = -1;
  let postponed = null;
  for (const [at, event] of run.entries()) {
    const latest = "key" in event ? (last.get(event.key) ?? at) : at;
    if (latest > at) {
      owedUntil = Math.max(owedUntil, latest);
    } else if (event.type === "synced" && owedUntil > at) {
      postponed = event;
    } else {
      if (event.type === "synced") postponed = null;
      kept.push(event);
    }
  }
  return postponed ? [...kept, { ...postponed, cursor: run[run.length - 1].cursor }] : kept;
}

// ------------------------------------------------------------------------------------------------
// src/node-choice.js
//
// Finds a better node for a watch whose node is cut off from other members.
// ------------------------------------------------------------------------------------------------

/** A single high count of unreachable owners may be a link that is being reopened. */
const RISES_BEFORE_SURVEY = 2;
/** It doubles after each survey, until the count is 0 again. */
const SURVEY_PAUSE = 30;
const SURVEY_PAUSE_MAX = 600;

/**
 * Decides when a watch leaves a node whose stream works but may be stale.
 *
 * `unreachable` is above 0 at an isolated node, but also at every node while one member is down.
 * Only a survey of the other nodes' counts tells the two cases apart. It costs each node a resume,
 * so it is repeated only if the count rises, or after a pause that grows.
 */
class NodeChoice {
  #source;
  /** The lowest count since the last survey began. */
  #tolerated = 0;
  /** The number of consecutive counts above the tolerated one. */
  #rises = 0;
  #pause = SURVEY_PAUSE;
  #nextSurvey = 0;
  /** @type {{counts?: Map<Peer, number>} | undefined} It has `counts` once it is complete. */
  #survey;

  /** @param {WatchSource} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * Returns the nodes to move to, best first. The stream is read while a survey runs.
   * @param {Peer} node @param {import("./causet.js").SyncedEvent} synced
   */
  review(node, { unreachable, cursor }) {
    if (!this.#survey && this.#isSurveyDue(unreachable)) {
      const survey = (this.#survey = {});
      this.#source.survey(node, cursor).then((counts) => Object.assign(survey, { counts }));
    }
    const counts = this.#survey?.counts;
    if (!counts) return [];
    this.#survey = undefined;
    const better = [...counts].filter(([other, count]) => other !== node && count < unreachable);
    return better.sort((a, b) => a[1] - b[1]).map(([other]) => other);
  }

  /** @param {number} unreachable */
  #isSurveyDue(unreachable) {
    this.#rises = unreachable > this.#tolerated ? this.#rises + 1 : 0;
    this.#tolerated = Math.min(this.#tolerated, unreachable);
    if (unreachable === 0) this.#pause = SURVEY_PAUSE;
    const isPauseOver = this.#tolerated > 0 && now() >= this.#nextSurvey;
    if (this.#rises < RISES_BEFORE_SURVEY && !isPauseOver) return false;
    [this.#tolerated, this.#rises, this.#nextSurvey] = [unreachable, 0, now() + this.#pause];
    this.#pause = Math.min(2 * this.#pause, SURVEY_PAUSE_MAX);
    return true;
  }
}

// ------------------------------------------------------------------------------------------------
// src/watch-metadata.js
//
// Carries the metadata of a watch's events into its session.
// ------------------------------------------------------------------------------------------------

/** A smaller batch means more requests, and a larger one a larger session. */
const MERGE_AFTER_TOKENS = 128;

/**
 * Adds the metadata of a watch's events to its session, and keeps that metadata small.
 *
 * Only a node can merge tokens of an unknown shape, so a session that makes no calls would collect
 * them without limit. A background read merges them in batches. It carries only the watch's tokens,
 * because the session's others may name a write that no node can serve.
 */
class WatchMetadata {
  #source;
  #context;
  /** @type {Set<string>} */
  #unmerged = new Set();
  #addedSinceMerge = 0;
  #isMerging = false;

  /** @param {WatchSource} source @param {Context} context */
  constructor(source, context) {
    this.#source = source;
    this.#context = context;
  }

  /** @param {string} token */
  add(token) {
    this.#context.add(token);
    if (parseClocks(token)) return;
    this.#unmerged.add(token);
    this.#addedSinceMerge++;
  }

  async mergeIfDue() {
    if (this.#addedSinceMerge < MERGE_AFTER_TOKENS || this.#isMerging) return;
    const needed = new Needed(this.#unmerged, this.#context);
    [this.#unmerged, this.#addedSinceMerge, this.#isMerging] = [new Set(), 0, true];
    await this.#source.merge(needed);
    for (const token of needed.tokens) this.#unmerged.add(token);
    this.#isMerging = false;
  }
}

// ------------------------------------------------------------------------------------------------
// src/watch-source.js
//
// The requests that a watch sends to the cluster.
// ------------------------------------------------------------------------------------------------

/** @typedef {{node: Peer, stream: EventStream, openedAt: number}} Connection */

/**
 * A watch that has run reports a refusal only once it has lasted this long. A write may still be on
 * its way, and a script may be rewriting the nodes' tokens file.
 */
const REFUSAL = 10;

/** The requests of one watch. They open its streams, survey other nodes and merge its metadata. */
class WatchSource {
  #cluster;
  #signal;
  #watch;
  #shortList;
  #hasOpened = false;
  /** The times of the first such refusals since a stream last opened. */
  #since = { unsatisfied: Infinity, denied: Infinity };
  /** @type {Unsatisfied | undefined} The error that ended the last call because it had lasted. */
  #stuck;

  /**
   * @param {Cluster} cluster @param {string} prefix @param {boolean} values
   * @param {AbortSignal} signal Ends all requests and streams.
   */
  constructor(cluster, prefix, values, signal) {
    const query = `prefix=${encodeURIComponent(wellFormed(prefix, "prefix"))}`;
    this.#cluster = cluster;
    this.#signal = signal;
    this.#watch = { method: "GET", path: `/watch?${query}&values=${Boolean(values)}` };
    // This is the cheapest read that the grant of the watch allows. Its response merges metadata.
    this.#shortList = { method: "GET", path: `/kvs?${query}&limit=1` };
  }

  /**
   * Opens a stream from a cursor or from the session's metadata, and fails like any other call.
   * @param {string | Needed} start @param {Peer} [last]
   */
  async open(start, last) {
    /** @param {Peer} node @param {Route} route @param {Limits} limits */
    const attempt = async (node, route, limits) => {
      if (typeof start === "string") return this.#request(node, this.#resumption(start), limits);
      // The list reduces the metadata to one token, and proves that the header arrives.
      if (start.tokens.size > 0) await new Attempt(node, route, limits, start).run(this.#shortList);
      const tokens = [...start.tokens];
      if (route.fitting(tokens) < tokens.length) throw route.obstacle("GET");
      return this.#request(node, { ...this.#watch, metadata: tokens.join() }, limits);
    };
    /** @type {typeof attempt} */
    const checked = (node, route, limits) =>
      attempt(node, route, limits).catch((error) => Promise.reject(this.#ifStuck(node, error)));
    const options = { signal: this.#signal, last };
    const connection = await this.#cluster.run(this.#watch, checked, options);
    [this.#hasOpened, this.#since] = [true, { unsatisfied: Infinity, denied: Infinity }];
    return connection;
  }

  /**
   * True if a watch that has run should try again after this error of `open`.
   * @param {unknown} error @returns {error is CausetError}
   */
  mayPass(error) {
    if (error instanceof Denied) {
      this.#since.denied = Math.min(this.#since.denied, now());
      return now() - this.#since.denied < Math.min(REFUSAL, this.#cluster.deadline);
    }
    if (error instanceof Refused) return error.status === 429 || error.isForeign;
    return error instanceof CausetError && error !== this.#stuck;
  }

  /**
   * Replaces an attempt's error by one that ends the call, if the nodes have long lacked a write.
   * @param {Peer} node @param {unknown} error
   */
  #ifStuck(node, error) {
    if (!(this.#hasOpened && error instanceof Failure && error.answer?.isUnsatisfied)) return error;
    this.#since.unsatisfied = Math.min(this.#since.unsatisfied, now());
    if (now() - this.#since.unsatisfied < REFUSAL) return error;
    const message = `the watch cannot resume: ${node.url}: ${error.message}`;
    return (this.#stuck = new Unsatisfied(message, { status: 503, detail: error.answer.detail }));
  }

  /**
   * Tries each of the nodes once. Returns null if all refuse, for any reason.
   * @param {Peer[]} nodes @param {string} cursor
   */
  async openAt(nodes, cursor) {
    for (const node of nodes) {
      if (this.#signal.aborted) break;
      // The watch has a working stream meanwhile, so a distant node can be given more time.
      const deadline = now() + this.#cluster.deadline;
      const limits = { step: 2 * SILENCE, deadline, hasAlternative: false, signal: this.#signal };
      const opened = await this.#request(node, this.#resumption(cursor), limits).catch(() => null);
      if (opened) return opened;
    }
    return null;
  }

  /**
   * Returns the `unreachable` count of the other nodes that accept the cursor, up to the first 0.
   *
   * Their events are discarded. A write that only an isolated node has would otherwise enter the
   * cursor and the session, and tie both to that node.
   * @param {Peer} current @param {string} cursor
   */
  async survey(current, cursor) {
    /** @type {Map<Peer, number>} */
    const counts = new Map();
    for (const node of this.#cluster.inOrder().filter((other) => other !== current)) {
      const connection = await this.openAt([node], cursor);
      const count = connection && (await firstCount(connection.stream));
      if (count !== null) counts.set(node, count);
      if (count === 0) break;
    }
    return counts;
  }

  /**
   * Has a node replace tokens by one. After a failure they all remain.
   * @param {Needed} needed
   */
  async merge(needed) {
    await this.#cluster.ask(this.#shortList, needed, { signal: this.#signal }).catch(() => null);
  }

  /** @param {string} cursor */
  #resumption(cursor) {
    return { method: "GET", path: `${this.#watch.path}&cursor=${encodeURIComponent(cursor)}` };
  }

  /** @param {Peer} node @param {Message} message @param {Limits} limits */
  async #request(node, message, limits) {
    const answer = await node.ask({ ...message, isStream: true }, limits);
    if (!answer.stream) throw new Rejected(answer);
    return { node, stream: answer.stream, openedAt: now() };
  }
}

/**
 * Returns the count of the first `synced`, and closes the stream.
 * @param {EventStream} stream
 */
async function firstCount(stream) {
  let [events, event] = [await stream.read(), /** @type {ServerEvent | undefined} */ (undefined)];
  while (events && !(event = events.find(({ name }) => name === "synced"))) {
    events = await stream.read();
  }
  stream.close();
  const count = event && parseObject(event.data)?.unreachable;
  return typeof count === "number" ? count : null;
}

// ------------------------------------------------------------------------------------------------
// src/watch.js
//
// The iterator that `Session.watch` returns. It decodes events and resumes a stream that has ended.
// ------------------------------------------------------------------------------------------------

/** A stream that ends sooner counts as a failure of its node, and lengthens the next pause. */
const STEADY_AFTER = 1;

/**
 * Returns null for an unknown type. Throws for a malformed event: skipping it could lose a change.
 * @param {ServerEvent} event @returns {WatchEvent | null}
 */
function decodeEvent({ name: type, id: cursor, data }) {
  if (type !== "reset" && type !== "put" && type !== "delete" && type !== "synced") return null;
  const malformed = () => new CausetError(`the watch received a malformed ${type} event`);
  const members = parseObject(data);
  if (!members || !cursor) throw malformed();
  if (type === "reset") return { type, cursor };
  if (type === "synced") {
    if (!Number.isInteger(members.unreachable)) throw malformed();
    return { type, unreachable: members.unreachable, cursor };
  }
  const [key, texts] = [members.key, memberTexts(data)];
  const [metadata, text] = [texts.get("causal-metadata"), texts.get("value")];
  if (typeof key !== "string" || !metadata?.startsWith("{")) throw malformed();
  const change = { key, version: tokenOf(decode(metadata)), cursor };
  if (type === "delete" || !text) return { type, ...change };
  return withContent({ type: /** @type {"put"} */ (type), ...change }, text);
}

/**
 * Yields the events that a program needs to see. Those before a malformed one come first.
 * @param {ServerEvent[]} received
 */
function* decodeEvents(received) {
  const events = [];
  try {
    for (const event of received) events.push(decodeEvent(event));
  } finally {
    yield* withoutSuperseded(events.flatMap((event) => event ?? []));
  }
}

/**
 * The cursor and the session advance only when an event is handed to the program. Events that were
 * received but not handed over can therefore be dropped with their stream: the next repeats them.
 */
class Watch {
  #closing = new AbortController();
  #source;
  #metadata;
  #onInterrupt;
  #recover;
  #context;
  #events;
  #cursor;
  /**
   * The cursors of a first listing do not carry the session's metadata. Until that listing is
   * complete, the watch therefore starts again from the metadata instead of resuming.
   * @type {string | Needed}
   */
  #start;
  #pause = PAUSE;

  /**
   * @param {Cluster} cluster @param {Needed} needed
   * @param {import("./causet.js").WatchOptions} options
   * @param {(error: unknown) => boolean} recover True if the watch should go on after an error that
   *   would end it. After an `Unsatisfied`, it then starts again without any dependency.
   */
  constructor(cluster, needed, options, recover = () => false) {
    const { prefix = "", values = true, cursor, signal, onInterrupt } = options;
    this.#source = new WatchSource(cluster, prefix, values, this.#closing.signal);
    this.#metadata = new WatchMetadata(this.#source, needed.context);
    this.#onInterrupt = onInterrupt;
    this.#recover = recover;
    this.#context = needed.context;
    this.#cursor = wellFormed(cursor ?? "", "cursor") || null;
    this.#start = this.#cursor ?? needed;
    this.#events = this.#untilClosed(signal);
  }

  get cursor() {
    return this.#cursor;
  }

  close() {
    this.#closing.abort();
  }

  next() {
    return this.#events.next();
  }

  return() {
    // A generator would put off its return until a pending `next` has an event.
    this.close();
    return this.#events.return();
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /** @param {AbortSignal | undefined} signal @returns {AsyncGenerator<WatchEvent, void>} */
  async *#untilClosed(signal) {
    const unlink = onAbort(signal, () => this.close());
    try {
      yield* this.#follow();
    } catch (error) {
      signal?.throwIfAborted();
      if (!this.#closing.signal.aborted) throw error;
    } finally {
      unlink();
      this.close();
    }
  }

  async *#follow() {
    const choice = new NodeChoice(this.#source);
    let connection = await this.#source.open(this.#start);
    while (true) {
      const received = await connection.stream.read();
      this.#closing.signal.throwIfAborted();
      if (!received) connection = await this.#reconnect(connection);
      const source = connection;
      for (const event of decodeEvents(received ?? [])) {
        const better = event.type === "synced" ? choice.review(source.node, event) : [];
        this.#advance(event);
        yield event;
        this.#closing.signal.throwIfAborted();
        if (better.length > 0) connection = await this.#move(source, better, event.cursor);
        if (connection !== source) break;
      }
    }
  }

  /** @param {WatchEvent} event */
  #advance(event) {
    if ("version" in event) this.#metadata.add(event.version);
    this.#metadata.mergeIfDue();
    this.#cursor = event.cursor;
    if (event.type === "synced" || typeof this.#start === "string") this.#start = event.cursor;
  }

  /**
   * Retries without a deadline, unless the nodes refuse for good or for long.
   * @param {Connection} ended
   */
  async #reconnect({ node, stream, openedAt }) {
    stream.close();
    const isSteady = now() - openedAt >= STEADY_AFTER;
    if (isSteady) this.#pause = PAUSE;
    // A healthy node ends its streams at a reshard, which must not divert the session's calls.
    if (!(isSteady && stream.hasEndedCleanly)) node.restsUntil = now() + REST;
    let cause = new Unavailable(`the stream from ${node.url} has ended`);
    while (true) {
      this.#onInterrupt?.(cause);
      await sleep(this.#pause, this.#closing.signal);
      this.#pause = Math.min(2 * this.#pause, PAUSE_MAX);
      try {
        return await this.#source.open(this.#start, node);
      } catch (error) {
        if (!this.#source.mayPass(error)) {
          if (!this.#recover(error)) throw error;
          if (error instanceof Unsatisfied) this.#start = new Needed([], this.#context);
        }
        cause = /** @type {CausetError} */ (error);
      }
    }
  }

  /**
   * Leaves the working stream only once a better node has opened another.
   * @param {Connection} old @param {Peer[]} nodes @param {string} cursor
   */
  async #move(old, nodes, cursor) {
    const connection = await this.#source.openAt(nodes, cursor);
    if (!connection) return old;
    old.stream.close();
    old.node.restsUntil = now() + REST;
    return connection;
  }
}

// ------------------------------------------------------------------------------------------------
// src/session.js
//
// The interface: a session's reads, writes, lists and watches, and the metadata that orders them.
// ------------------------------------------------------------------------------------------------

const PAGE_MAX_KEYS = 1000;

const ABSENT = null;

/** @param {string} key */
function keyPath(key) {
  if (!wellFormed(key, "a key")) throw new TypeError("a key has at least one character");
  // A URL parser resolves these as path segments, even if they are percent-encoded.
  if (key === "." || key === "..") {
    throw new TypeError(`fetch cannot address the key "${key}"; use the CLI or another client`);
  }
  return `/kvs/${encodeURIComponent(key)}`;
}

/** @param {string} key @param {Answer} answer @returns {Entry | null} */
function entryOf(key, { texts, members, token }) {
  const text = texts.get("value");
  return text ? withContent({ key, version: token, ttl: members.ttl ?? null }, text) : null;
}

/** @param {Answer} answer @returns {import("./causet.js").Written} */
function writtenOf({ token, status, members }) {
  return { version: token, created: status === 201, replicas: Number(members.replicas ?? 1) };
}

/** @param {Answer} answer @returns {import("./causet.js").Patched} */
function patchedOf(answer) {
  return { ...writtenOf(answer), ttl: answer.members.ttl ?? null };
}

/**
 * Returns the tokens of one `causal-metadata`, or of a list of them.
 * @param {unknown} metadata
 */
function tokensOf(metadata) {
  const list = Array.isArray(metadata) ? metadata : [metadata];
  if (!list.every(isObject)) throw new TypeError("metadata is an object or a list of objects");
  return list.map(tokenOf);
}

class Session {
  #cluster;
  #context = new Context();
  #turnstile = new Turnstile();
  #waitForMissing = 0;
  #failsFast = false;

  /**
   * @param {string | URL | Iterable<string | URL> | Cluster} nodes
   * @param {import("./causet.js").SessionOptions} options
   */
  constructor(nodes, options = {}) {
    checkedOptions("Session", options);
    const list = typeof nodes === "string" || nodes instanceof URL ? [nodes] : nodes;
    this.#cluster = list instanceof Cluster ? list : new Cluster(list, options);
    this.preferAvailable = options.preferAvailable ?? false;
    this.#add(options.metadata ?? []);
  }

  get report() {
    return this.#context.report;
  }

  get mayBeStale() {
    return this.#context.hasWaived || this.report.lost !== null;
  }

  get hasWritten() {
    return this.#context.hasWritten;
  }

  get waivedUntil() {
    return this.#context.waivedUntil;
  }

  /** @returns {object[]} */
  get metadata() {
    return JSON.parse(this.save());
  }

  /** @param {string} key @param {import("./causet.js").CallOptions} options */
  async get(key, options = {}) {
    const { signal } = checkedOptions("get", options);
    return entryOf(key, await this.#ask({ method: "GET", path: keyPath(key) }, signal));
  }

  /**
   * @param {string} key @param {unknown} value
   * @param {import("./causet.js").PutOptions} options
   */
  async put(key, value, options = {}) {
    checkedOptions("put", options);
    const fields = valueField(value) + ttlField(options.ttl);
    return writtenOf(await this.#write(key, { method: "PUT", fields }, options));
  }

  /**
   * @param {string} key @param {number | null} ttl
   * @param {import("./causet.js").WriteOptions} options
   */
  async touch(key, ttl, options = {}) {
    checkedOptions("touch", options);
    const answer = await this.#write(key, { method: "PATCH", fields: expireField(ttl) }, options);
    return answer.status === 404 ? null : patchedOf(answer);
  }

  /**
   * @param {string} key @param {number | bigint} amount
   * @param {import("./causet.js").IncrementOptions} options
   */
  async increment(key, amount, options = {}) {
    checkedOptions("increment", options);
    const fields = incrementFields(amount, options.id) + patchOptionFields(options);
    const once = mayCountTwice({ increment: amount, id: options.id });
    const answer = await this.#write(key, { method: "PATCH", fields, once }, options);
    const text = answer.texts.get("value");
    const value = text ? /** @type {number | bigint} */ (decode(text)) : null;
    return { ...patchedOf(answer), value };
  }

  /**
   * @param {string} key @param {object} fields
   * @param {import("./causet.js").PatchOptions} options
   */
  async updateFields(key, fields, options = {}) {
    checkedOptions("updateFields", options);
    return this.#patch(key, objectFields(fields), options);
  }

  /**
   * @param {string} key @param {Iterable<string>} members
   * @param {import("./causet.js").PatchOptions} options
   */
  async add(key, members, options = {}) {
    checkedOptions("add", options);
    return this.#patch(key, memberFields("add", members), options);
  }

  /**
   * @param {string} key @param {Iterable<string>} members
   * @param {import("./causet.js").PatchOptions} options
   */
  async remove(key, members, options = {}) {
    checkedOptions("remove", options);
    return this.#patch(key, memberFields("remove", members), options);
  }

  /** @param {string} key @param {import("./causet.js").DeleteOptions} options */
  async delete(key, options = {}) {
    checkedOptions("delete", options);
    const write = this.#forcesByDefault(options)
      ? { method: "DELETE", fields: forceField(true), unforced: "" }
      : { method: "DELETE", fields: forceField(options.force) };
    const { status, members } = await this.#write(key, write, options);
    return statusOf(status, members) === 200;
  }

  /** @param {Iterable<string>} keys @param {import("./causet.js").CallOptions} options */
  async getMany(keys, options = {}) {
    const { signal } = checkedOptions("getMany", options);
    if (typeof keys === "string") throw new TypeError("the keys are an array, not a string");
    const fields = `"keys":${JSON.stringify([...keys].map((key) => wellFormed(key, "a key")))},`;
    return entriesOf(await this.#ask({ method: "POST", path: BATCH_GET, fields }, signal));
  }

  /**
   * @param {Iterable<import("./causet.js").Write>} writes
   * @param {import("./causet.js").BatchOptions} options
   */
  async writeMany(writes, options = {}) {
    const { ordered = true, replicas, signal } = checkedOptions("writeMany", options);
    const [list, began] = [[...writes], now()];
    // A write's members may be an iterator, which can be read only once.
    const items = list.map(encodeWrite);
    const progress = new BatchProgress(list, Boolean(ordered));
    const send = async (/** @type {number[]} */ indexes) => {
      const part = indexes.map((at) => list[at]);
      const body = this.#batchBody(part, indexes.map((at) => items[at]), Boolean(ordered));
      const isConditional = part.some((write) => write.ifUnchanged !== undefined);
      const once = isConditional || part.some(mayCountTwice);
      const operation = { method: "POST", path: "/batch/write", ...body, once, replicas };
      const answer = await this.#ask({ ...operation, isConditional }, signal, began);
      progress.record(indexes, resultsOf(answer));
    };
    await send([...list.keys()]);
    const nextRound = () => progress.nextRound(began + this.#cluster.deadline - now());
    for (let round = nextRound(); round; round = nextRound()) {
      const [{ pending, pause }, earlier] = [round, this.report];
      await sleep(pause, signal);
      await send(pending).catch((error) => {
        if (!(error instanceof CausetError)) throw error;
        progress.abandon(pending, error);
      });
      this.#context.reportFewestReplicas(earlier);
    }
    return progress.finish();
  }

  /** @param {import("./causet.js").PrefixOptions} options */
  async count(options = {}) {
    const { prefix = "", signal } = checkedOptions("count", options);
    let [total, after] = [0, ""];
    do {
      const { members } = await this.#list({ prefix, after, count: "true" }, signal);
      [total, after] = [total + members.count, members.after];
    } while (after);
    return total;
  }

  /** @param {string} prefix @param {import("./causet.js").DeletePrefixOptions} options */
  async deletePrefix(prefix, options = {}) {
    const { force, onProgress, replicas, signal } = checkedOptions("deletePrefix", options);
    if (!wellFormed(prefix, "the prefix")) throw new TypeError("the prefix is empty");
    let [deleted, after, isPartial] = [0, "", false];
    do {
      const query = { prefix, limit: `${PAGE_MAX_KEYS}`, values: "false", after };
      const { members } = await this.#list(query, signal);
      after = members.after ?? "";
      isPartial ||= "missing" in members;
      if (members.keys.length === 0) continue;
      const deletes = Array.from(members.keys, (key) => ({ key, delete: true, force }));
      const results = await this.writeMany(deletes, { ordered: false, replicas, signal });
      deleted += results.filter(({ status }) => status === 200).length;
      onProgress?.(deleted);
    } while (after);
    if (!isPartial) return deleted;
    const outcome = `${deleted} keys were deleted, and others may return`;
    const message = `the replicas lack a write of this session; ${outcome}`;
    throw new Unsatisfied(message, { happened: "maybe" });
  }

  /** @param {import("./causet.js").ListOptions} options */
  async *list(options = {}) {
    const { atMost = Infinity, limit = PAGE_MAX_KEYS, ...page } = checkedOptions("list", options);
    for (let left = atMost; left > 0; ) {
      const { items, after } = await this.listPage({ ...page, limit: limit > left ? left : limit });
      yield* items;
      if (after === null) return;
      [left, page.after] = [left - items.length, after];
    }
  }

  /**
   * @param {import("./causet.js").PageOptions} options
   * @returns {Promise<import("./causet.js").Page>}
   */
  async listPage(options = {}) {
    checkedOptions("listPage", options);
    const { prefix = "", after, values, limit = PAGE_MAX_KEYS, signal } = options;
    const query = { prefix, limit: `${limit}`, values: `${Boolean(values)}`, after: after ?? "" };
    const answer = await this.#list({ ...query, reverse: options.reverse ? "true" : "" }, signal);
    const texts = parts(answer.texts.get("values") ?? "[]");
    const item = (/** @type {string} */ key, /** @type {number} */ at) =>
      values ? withContent({ key }, texts[at]) : { key };
    return { items: answer.members.keys.map(item), after: answer.members.after ?? null };
  }

  /**
   * @param {import("./causet.js").WatchOptions} options
   * @returns {import("./causet.js").Watch}
   */
  watch(options = {}) {
    return new Watch(this.#cluster, this.#needed(), checkedOptions("watch", options));
  }

  /**
   * @param {import("./causet.js").PrefixOptions} options
   * @returns {Promise<import("./causet.js").Mirror>}
   */
  async mirror(options = {}) {
    const { prefix, signal } = checkedOptions("mirror", options);
    const needed = this.#needed();
    return Mirror.start((recover) => new Watch(this.#cluster, needed, { prefix, signal }, recover));
  }

  save() {
    return `[${this.#context.tokens.sort()}]`;
  }

  /** @param {string} saved */
  restore(saved) {
    try {
      JSON.parse(saved);
      this.#add(decode(saved.trim()));
    } catch {
      throw new TypeError("a saved session is a text that `save` has returned");
    }
  }

  /** @param {import("./causet.js").Session} other */
  merge(other) {
    this.restore(other.save());
    this.#context.hasWritten ||= other.hasWritten;
  }

  /**
   * @param {import("./causet.js").WaiverOptions} options
   * @returns {import("./causet.js").Session}
   */
  another(options = {}) {
    const { waitForMissing, waivedUntil = 0, failsFast } = checkedOptions("another", options);
    const session = new Session(this.#cluster, { preferAvailable: this.preferAvailable });
    session.#waitForMissing = waitForMissing ?? this.#waitForMissing;
    session.#failsFast = failsFast ?? this.#failsFast;
    session.#context.waivedUntil = waivedUntil;
    return session;
  }

  /**
   * Leaves out the empty parameters, apart from the prefix.
   * @param {Record<string, string>} query @param {AbortSignal | undefined} signal
   */
  #list(query, signal) {
    const given = Object.entries(query).filter(([name, it]) => it !== "" || name === "prefix");
    const pairs = given.map(([name, it]) => `${name}=${encodeURIComponent(wellFormed(it, name))}`);
    return this.#ask({ method: "GET", path: `/kvs?${pairs.join("&")}` }, signal);
  }

  /** @param {unknown} metadata */
  #add(metadata) {
    for (const token of tokensOf(metadata)) this.#context.add(token);
  }

  /** @param {import("./causet.js").DeleteOptions} options */
  #forcesByDefault({ force = null, ifUnchanged }) {
    return this.preferAvailable && force === null && ifUnchanged === undefined;
  }

  /**
   * @param {import("./causet.js").Write[]} writes @param {string[]} given Their JSON.
   * @param {boolean} ordered
   */
  #batchBody(writes, given, ordered) {
    const fieldsOf = (/** @type {string[]} */ items) => `"writes":[${items}],"ordered":${ordered},`;
    const forces = writes.map((write) => write.delete && this.#forcesByDefault(write));
    if (!forces.some(Boolean)) return { fields: fieldsOf(given) };
    const forced = given.map((it, at) => `{${forceField(forces[at])}${it.slice(1)}`);
    return { fields: fieldsOf(forced), unforced: fieldsOf(given) };
  }

  #needed() {
    return new Needed(this.#context.tokens, this.#context);
  }

  /** @param {Operation} operation @param {AbortSignal | undefined} signal */
  async #ask(operation, signal, began = now()) {
    const [needed, options] = [this.#needed(), { signal, began, failsFast: this.#failsFast }];
    // The wait leaves half of the deadline for the call itself.
    const wait = Math.min(this.#waitForMissing, this.#cluster.deadline / 2);
    const mayWaive = this.preferAvailable && !operation.isConditional;
    const asked = { ...operation, waiver: mayWaive ? new Waiver(this.#context, wait) : undefined };
    const ask = () => this.#cluster.ask(asked, needed, options);
    const answer = await this.#turnstile.run(ask, signal);
    this.#context.hasWritten ||= answer.status < 300 && !isRead(operation);
    return answer;
  }

  /**
   * @param {string} key @param {string} change
   * @param {import("./causet.js").PatchOptions} options
   */
  async #patch(key, change, options) {
    const fields = change + patchOptionFields(options);
    return patchedOf(await this.#write(key, { method: "PATCH", fields }, options));
  }

  /**
   * @param {string} key
   * @param {{method: string, fields: string, once?: boolean, unforced?: string}} write
   * @param {import("./causet.js").PatchOptions} options
   */
  async #write(key, write, { ifUnchanged, ifExists, replicas, signal }) {
    const [path, condition] = [keyPath(key), conditionField(ifUnchanged)];
    const isConditional = condition !== "";
    const fields = write.fields + condition;
    const once = write.once || isConditional;
    const operation = { ...write, path, fields, once, isConditional, ifExists, replicas };
    const answer = await this.#ask(operation, signal);
    if (answer.status === 409) throw new KeyChanged(key, entryOf(key, answer), answer.token);
    return answer;
  }
}

export {
  ABSENT,
  CausetError,
  Denied,
  Incomplete,
  KeyAbsent,
  KeyChanged,
  KeyFull,
  NeedsUpgrade,
  Overflow,
  PatchRejected,
  RawJson,
  Refused,
  Session,
  TlsError,
  Unavailable,
  Undecodable,
  Unsatisfied,
  WrongType,
};
