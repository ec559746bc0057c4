// Finds a better node for a watch whose node is cut off from other members.

import { now } from "./time.js";

/** @typedef {import("./peer.js").Peer} Peer */
/** @typedef {import("./watch-source.js").WatchSource} WatchSource */

/** A single high count of unreachable owners may be a link that is being reopened. */
const RISES_BEFORE_SURVEY = 2;
/** It doubles after each survey, until the count is 0 again. */
const SURVEY_PAUSE = 30;
const SURVEY_PAUSE_MAX = 600;

/**
 * Decides when a watch leaves a node whose stream works but may be stale.
 *
 * `unreachable` is above 0 at an isolated node, but also at every node while one member is down.
 * Only a survey of the other nodes' counts tells the two cases apart. It costs each node a resume,
 * so it is repeated only if the count rises, or after a pause that grows.
 */
export class NodeChoice {
  #source;
  /** The lowest count since the last survey began. */
  #tolerated = 0;
  /** The number of consecutive counts above the tolerated one. */
  #rises = 0;
  #pause = SURVEY_PAUSE;
  #nextSurvey = 0;
  /** @type {{counts?: Map<Peer, number>} | undefined} It has `counts` once it is complete. */
  #survey;

  /** @param {WatchSource} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * Returns the nodes to move to, best first. The stream is read while a survey runs.
   * @param {Peer} node @param {import("../causet.js").SyncedEvent} synced
   */
  review(node, { unreachable, cursor }) {
    if (!this.#survey && this.#isSurveyDue(unreachable)) {
      const survey = (this.#survey = {});
      this.#source.survey(node, cursor).then((counts) => Object.assign(survey, { counts }));
    }
    const counts = this.#survey?.counts;
    if (!counts) return [];
    this.#survey = undefined;
    const better = [...counts].filter(([other, count]) => other !== node && count < unreachable);
    return better.sort((a, b) => a[1] - b[1]).map(([other]) => other);
  }

  /** @param {number} unreachable */
  #isSurveyDue(unreachable) {
    this.#rises = unreachable > this.#tolerated ? this.#rises + 1 : 0;
    this.#tolerated = Math.min(this.#tolerated, unreachable);
    if (unreachable === 0) this.#pause = SURVEY_PAUSE;
    const isPauseOver = this.#tolerated > 0 && now() >= this.#nextSurvey;
    if (this.#rises < RISES_BEFORE_SURVEY && !isPauseOver) return false;
    [this.#tolerated, this.#rises, this.#nextSurvey] = [unreachable, 0, now() + this.#pause];
    this.#pause = Math.min(2 * this.#pause, SURVEY_PAUSE_MAX);
    return true;
  }
}
