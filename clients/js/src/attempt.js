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

import { Failure, Rejected, harmless } from "./attempt-errors.js";
import { REJECTIONS } from "./errors.js";
import { WITH_BODY } from "./route.js";

/** @typedef {import("./answer.js").Answer} Answer */
/** @typedef {import("./context.js").Context} Context */
/** @typedef {import("./patience.js").Limits} Limits */
/** @typedef {import("./peer.js").Message} Message */
/** @typedef {import("./peer.js").Peer} Peer */
/** @typedef {import("./route.js").Envelope} Envelope */
/** @typedef {import("./route.js").Route} Route */
/** @typedef {import("./waiver.js").Waiver} Waiver */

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

export const BATCH_GET = "/batch/get";

/** @param {Operation} operation */
export function isRead({ method, path }) {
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
export class Needed {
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
export class Attempt {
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
