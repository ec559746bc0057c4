// The pause between two rounds of a polling loop.

export class Alarm {
  constructor() {
    this.hasRung = false;
    this.wake = () => {};
  }

  /** Ends the current pause, or the next one if the loop is busy. */
  ring() {
    this.hasRung = true;
    this.wake();
  }

  /**
   * Pauses until the alarm rings or the time has passed.
   * @param {number} ms May be `Infinity`.
   */
  async pause(ms) {
    if (!this.hasRung) {
      let timer;
      await new Promise((resolve) => {
        this.wake = () => resolve(null);
        if (ms < Infinity) timer = setTimeout(resolve, ms);
      });
      clearTimeout(timer);
    }
    this.hasRung = false;
  }
}

/** @param {number} ms */
export function sleep(ms) {
  return new Alarm().pause(ms);
}
