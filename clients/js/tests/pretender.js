// A server that plays a node, by a script.

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** Returns a token of a shape that the client does not know, and so cannot merge. */
export const metadata = (stamp) => ({ stamp, clocks: [] });

/** Returns a reply of a node that has served the request. `members` is JSON text. */
export function served(stamp, members = '"result":"found","value":1', status = 200) {
  const token = JSON.stringify(metadata(stamp));
  return (request, response) => {
    if (request.headers["causal-metadata"]) response.setHeader("Causal-Metadata", token);
    response.writeHead(status).end(`{${members},"causal-metadata":${token}}`);
  };
}

export function refusal(status, error, headers = {}) {
  return (_, response) => response.writeHead(status, headers).end(JSON.stringify({ error }));
}

export const proxyError = (status) => (_, response) => response.writeHead(status).end("<html>");
export const hangUp = (_, response) => response.destroy();
export const silence = () => {};

/** Returns a reply that sends these events, and then ends the stream or falls silent. */
export function stream(events, { ends = false } = {}) {
  return (_, response) => {
    response.writeHead(200, { "Content-Type": "text/event-stream" }).write(events.join(""));
    if (ends) response.end();
  };
}

export const event = (name, id, data = {}) =>
  `event: ${name}\nid: ${id}\ndata: ${JSON.stringify(data)}\n\n`;
export const synced = (id, unreachable = 0) => event("synced", id, { unreachable });
export const put = (id, key, stamp = 1) =>
  event("put", id, { key, value: 1, "causal-metadata": metadata(stamp) });

/** Starts a server for one test. It gives the replies in turn, and repeats the last one. */
export async function pretender(test, ...replies) {
  const requests = [];
  const server = createServer(async (incoming, response) => {
    const { method, url, headers } = incoming;
    const body = await text(incoming).catch(() => null);
    const request = { method, url, headers, body, closed: once(response, "close") };
    requests.push(request);
    (replies[requests.length - 1] ?? replies.at(-1))(request, response);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const stop = () => {
    server.close();
    server.closeAllConnections();
  };
  test.after(stop);
  return { url: `http://127.0.0.1:${server.address().port}`, requests, stop };
}

export async function until(condition) {
  for (const end = Date.now() + 60_000; !(await condition()); await sleep(10)) {
    if (Date.now() > end) throw new Error(`timed out waiting for ${condition}`);
  }
}

export async function collect(iterable, isLast = () => false) {
  const items = [];
  for await (const item of iterable) {
    items.push(item);
    if (isLast(item)) break;
  }
  return items;
}
