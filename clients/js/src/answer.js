// Parses a response into its status, JSON members, metadata token and error text.

import { decode, memberTexts, parseObject, tokenOf } from "./json.js";

/** @typedef {import("./event-stream.js").EventStream} EventStream */

/** The error of a node of release 0.7.0 that cannot enable a kind of write yet. */
export const LEVEL_BLOCKED = "Nodes must be up and upgraded to raise the level";
export const OWNERS_OUTDATED = "Nodes must be upgraded for this request";

/** A response. */
export class Answer {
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
