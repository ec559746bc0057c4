// Mirrors the prefix `m-` while tests/black_box/clients/mirrors.rs makes nodes fail.
//
//   [TOKEN=...] node mirroring.js NODE...
//
// The program prints the mirror's state as a line of JSON when it has changed, until standard input
// ends.

import { Denied, Session } from "causet";

const session = new Session(process.argv.slice(2), { deadline: 60, token: process.env.TOKEN });
const mirror = await session.mirror({ prefix: "m-" });
let printed = null;

function print() {
  try {
    const contents = Object.fromEntries(mirror.snapshot());
    const state = JSON.stringify({ current: mirror.isCurrent, contents });
    if (state !== printed) process.stdout.write(`${state}\n`);
    printed = state;
  } catch (error) {
    if (!(error instanceof Denied)) throw error;
  }
}

const timer = setInterval(print, 100);
process.stdin.resume().on("end", () => {
  clearInterval(timer);
  mirror.close();
});
