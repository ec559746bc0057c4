// The timeout of one request, which follows the progress of its upload and its response.

import { now, onAbort } from "./time.js";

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
export class Patience {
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
