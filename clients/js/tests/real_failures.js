// Kills the first node of a running cluster and freezes the second, in the middle of writes and of
// a watch. NODES has the addresses of three replicas, PIDS the process IDs of the first two, and
// TOKEN the access token, if one is needed. NODE_EXTRA_CA_CERTS names the CA file for HTTPS.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Session } from "causet";

import { until } from "./pretender.js";

const nodes = process.env.NODES.split(",");
const [killed, frozen] = process.env.PIDS.split(",").map(Number);
const options = { token: process.env.TOKEN, deadline: 60 };

/** The watch may have seen a write that only this node has, and would wait for its return. */
async function forget(node) {
  const response = await fetch(`${nodes[2]}/view`, {
    method: "DELETE",
    headers: { Authorization: `Bearer ${options.token}` },
    body: JSON.stringify({ "socket-address": new URL(node).host, forget: true }),
  });
  assert.equal(response.status, 200, await response.text());
}

/**
 * Returns another URL of `node`, which drops all connections until `open` is called. A watch would
 * otherwise pass over a node that is slow, and not be there when that node fails.
 */
async function closedEntrance(t, node) {
  const url = new URL(node);
  const target = { host: url.hostname, port: Number(url.port) };
  let isOpen = false;
  const sockets = [];
  const server = createServer((client) => {
    if (!isOpen) return client.destroy();
    const upstream = connect(target);
    sockets.push(client, upstream);
    pipeline(client, upstream, client, () => {});
  });
  await once(server.listen(0, target.host), "listening");
  t.after(() => {
    server.close();
    sockets.forEach((socket) => socket.destroy());
  });
  url.port = server.address().port;
  return { url: url.origin, open: () => (isOpen = true) };
}

test("no call fails, no read goes back, and a watch misses no final state", async (t) => {
  const session = new Session(nodes, options);
  const written = new Map(["m/a", "m/b", "m/c", "m/d"].map((key) => [key, 0]));
  let isWriting = true;
  const write = async (key) => {
    for (let round = 1; isWriting; round++) {
      await session.put(key, round);
      assert.equal((await session.get(key)).value, round);
      written.set(key, round);
      await sleep(5);
    }
  };

  const copy = new Map();
  let interruptions = 0;
  const onInterrupt = () => interruptions++;
  // Over HTTPS, the watch thus uses `node:https`, while the calls use `fetch`.
  const caFile = process.env.NODE_EXTRA_CA_CERTS;
  const second = await closedEntrance(t, nodes[1]);
  const third = await closedEntrance(t, nodes[2]);
  const watching = new Session([nodes[0], second.url, third.url], { ...options, caFile });
  const watch = watching.watch({ prefix: "m/", onInterrupt });
  const follow = async () => {
    for await (const { type, key, value } of watch) {
      if (type === "reset") copy.clear();
      if (type !== "put") continue;
      assert.ok(value >= (copy.get(key) ?? 0), `${key} went back to ${value}`);
      copy.set(key, value);
    }
  };

  t.after(() => {
    isWriting = false;
    watch.close();
  });
  const [writers, watcher] = [Promise.all([...written.keys()].map(write)), follow()];
  const progress = () => {
    const before = [...written];
    const hasAdvanced = () => before.every(([key, round]) => copy.get(key) > round + 3);
    return Promise.race([writers, watcher, until(hasAdvanced)]);
  };

  await progress();
  process.kill(killed, "SIGKILL");
  second.open();
  await forget(nodes[0]);
  await progress();
  process.kill(frozen, "SIGSTOP");
  third.open();
  await forget(nodes[1]);
  await progress();
  isWriting = false;
  await writers;
  await Promise.race([watcher, until(() => isDeepStrictEqual(copy, written))]);
  assert.ok(interruptions >= 2, `${interruptions} interruptions`);
});

test("a wrong token is denied", { skip: !options.token }, async () => {
  const session = new Session(nodes[2], { ...options, token: "wrong" });
  await assert.rejects(session.put("m/a", 1), { name: "Denied", status: 401, happened: "no" });
  await assert.rejects(session.watch().next(), { name: "Denied", status: 401 });
});
