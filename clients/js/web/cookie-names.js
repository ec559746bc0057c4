// The names that a cookie can have.
//
// There are few, so no burst of responses can take a browser's cookies beyond 8 KiB. The name is
// drawn at random, so that parallel responses seldom overwrite each other. Responses that have only
// read draw from a set of their own, and never overwrite a write.

/** The cookies of a set may take `bytes` together, so a larger cookie has fewer names. */
const WRITES = { start: "write-", count: 32, bytes: 5000 };
const READS = { start: "read-", count: 8, bytes: 1200 };

/** @param {string} prefix @param {typeof WRITES} set */
function namesOf(prefix, { start, count }) {
  const digits = (/** @type {number} */ number) => `${number}`.padStart(8 - start.length, "0");
  return Array.from({ length: count }, (_, number) => `${prefix}.${start}${digits(number)}`);
}

export class CookieNames {
  #ofReads;

  /** @param {string} prefix */
  constructor(prefix) {
    this.ofWrites = namesOf(prefix, WRITES);
    this.#ofReads = namesOf(prefix, READS);
  }

  /**
   * Returns a name for a cookie of this size. It avoids each of `taken` while others are left.
   * @param {boolean} hasWritten @param {number} size @param {(string | string[])[]} taken
   */
  draw(hasWritten, size, ...taken) {
    const count = Math.max(1, Math.floor((hasWritten ? WRITES : READS).bytes / size));
    let names = (hasWritten ? this.ofWrites : this.#ofReads).slice(0, count);
    for (const avoided of taken) {
      const left = names.filter((name) => !avoided.includes(name));
      if (left.length > 0) names = left;
    }
    return names[crypto.getRandomValues(new Uint32Array(1))[0] % names.length];
  }
}
