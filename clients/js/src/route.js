// Divides a request's metadata tokens between its header and its body, to get them past proxies.

import { Undeliverable } from "./attempt-errors.js";

/** @typedef {import("./attempt-errors.js").Failure} Failure */
/** @typedef {import("./transport.js").Transport} Transport */

/** A node accepts a request head of 128 KiB. This leaves room for the longest keys. */
const HEADER_MAX_BYTES = 96 * 1024;
/** The header size after a failure. Many proxies limit a header, or the whole head, to 8 KiB. */
const HEADER_MODEST_BYTES = 7 * 1024;

/** Requests with these methods cannot succeed without their bodies. */
export const WITH_BODY = ["PUT", "PATCH", "POST"];

/** @typedef {{body: string[], header: string[]}} Envelope The body has at most one token. */

/**
 * Decides where a request carries its tokens, given what one call has learned about the path to
 * one node. Each call starts afresh, so that it notices a repaired proxy.
 *
 * The header takes many tokens, but a proxy may remove it or limit its size. The body takes one
 * token of any size, but a proxy may drop that of a GET or DELETE.
 */
export class Route {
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
