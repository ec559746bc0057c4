// The errors that a program can catch. Each says whether a write may have happened.

/** @typedef {import("../causet.js").Entry} Entry */
/** @typedef {import("../causet.js").Happened} Happened */

// The names are spelled out because a minifier renames classes.

export class CausetError extends Error {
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

export class KeyChanged extends CausetError {
  name = "KeyChanged";

  /** @param {string} key @param {Entry | null} entry @param {string} version */
  constructor(key, entry, version) {
    super(`${JSON.stringify(key)} has changed`, { status: 409 });
    this.key = key;
    this.entry = entry;
    this.version = version;
  }
}

export class Refused extends CausetError {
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

export class Denied extends Refused {
  name = "Denied";
}

export class PatchRejected extends Refused {
  name = "PatchRejected";
}

export class WrongType extends PatchRejected {
  name = "WrongType";
}

export class Overflow extends PatchRejected {
  name = "Overflow";
}

export class KeyFull extends PatchRejected {
  name = "KeyFull";
}

export class KeyAbsent extends PatchRejected {
  name = "KeyAbsent";
}

/** The errors of a key that cannot take a patch, by the `error` of the response. */
export const REJECTIONS = new Map([
  ["Key has another type", WrongType],
  ["Counter would overflow", Overflow],
  ["Key is full", KeyFull],
]);

export class NeedsUpgrade extends CausetError {
  name = "NeedsUpgrade";

  /** @param {string[]} nodes @param {{status: number, happened: Happened}} facts */
  constructor(nodes, facts) {
    const doubt = earlierAttempt(facts.happened);
    super(`patches need these nodes to be up and upgraded: ${nodes.join(" ")}${doubt}`, facts);
    this.nodes = nodes;
  }
}

export class TlsError extends CausetError {
  name = "TlsError";
}

export class Unavailable extends CausetError {
  name = "Unavailable";
}

export class Unsatisfied extends Unavailable {
  // It keeps the name of its parent, by which existing programs recognize it.
}

export class Incomplete extends CausetError {
  name = "Incomplete";

  /** @param {import("../causet.js").WriteResult[]} results */
  constructor(results) {
    const { key, status, error } = results.find((it) => it.error) ?? {};
    const happened = results.every((it) => it.happened === "no") ? "no" : "maybe";
    const message = `the batch is incomplete: ${JSON.stringify(key)} got ${status} ${error}`;
    super(message, { status, happened });
    this.results = results;
  }
}

export class Undecodable extends CausetError {
  name = "Undecodable";

  /** @param {string} key @param {string} reason */
  constructor(key, reason) {
    super(`the value of ${JSON.stringify(key)} cannot be decoded: ${reason}`);
    this.key = key;
  }
}

/** @param {Happened} happened */
export function earlierAttempt(happened) {
  return happened === "no" ? "" : "; an earlier attempt may have been done";
}
