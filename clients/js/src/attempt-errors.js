// The errors that end an attempt at one node. They never reach the program: failover either tries
// again or turns them into a `CausetError`.

/** @typedef {import("../causet.js").Happened} Happened */
/** @typedef {import("./answer.js").Answer} Answer */

/** The node has not served the request. Another attempt may succeed. */
export class Failure extends Error {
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
export class Rejected extends Error {
  /** @param {Answer} answer */
  constructor(answer) {
    super(`${answer.status} ${answer.reason}`);
    this.answer = answer;
  }
}

/** The path to the node cannot carry the request. Nothing was applied. */
export class Undeliverable extends Error {}

/** The TLS handshake has failed in a way that a retry would not change. Nothing was sent. */
export class HandshakeFailed extends Error {}

/**
 * Awaits requests that cannot write, so that their failure casts no doubt on the call's write.
 * @template T
 * @param {Promise<T>} requests
 */
export async function harmless(requests) {
  try {
    return await requests;
  } catch (error) {
    if (error instanceof Failure) error.happened = "no";
    throw error;
  }
}
