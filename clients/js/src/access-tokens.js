// Turns the `token` option, a string or a function, into `Authorization` headers.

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
export class TokenSource {
  #read;
  #latest = "";
  #accepted = "";

  /** @param {import("../causet.js").SessionOptions["token"]} token */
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
