// Collects the failed attempts of one call, and chooses the error that the program sees.

import { Failure, HandshakeFailed, Rejected, Undeliverable } from "./attempt-errors.js";
import { isRead } from "./attempt.js";
import { newestTimestamp } from "./context.js";
import { Denied, KeyAbsent, NeedsUpgrade, REJECTIONS, Refused, TlsError } from "./errors.js";
import { Unavailable, Unsatisfied, earlierAttempt } from "./errors.js";

/** @typedef {import("../causet.js").Happened} Happened */
/** @typedef {import("./answer.js").Answer} Answer */
/** @typedef {import("./attempt.js").Operation} Operation */
/** @typedef {import("./peer.js").Peer} Peer */

/** These say that the request is too large for one node or its proxy. Another may take it. */
const TOO_LARGE = [413, 414, 507];

const OUTCOMES = {
  no: "was not done",
  maybe: "may have been done",
  yes: "was done, but its answer is lost",
};

/** The failed attempts of one call. They decide which nodes are left, and which error ends it. */
export class Failures {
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
