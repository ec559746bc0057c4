// Limits the calls that one session has in flight.
//
// `fetch` opens a connection for each request that it cannot send at once. Thousands of them would
// exhaust the sockets, and keep the program too busy to read any response in time.

import { abortable } from "./time.js";

const IN_FLIGHT_MAX = 32;

/** Admits calls in the order of their arrival. */
export class Turnstile {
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
