// What the modules of Node.js add to `fetch`, and how the client fails without them. The shared
// cases cover handshakes and real proxies.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { rootCertificates } from "node:tls";

import { patientClient } from "./client.js";
import { metadata, pretender, proxyError, refusal } from "./pretender.js";
import { served, silence, until } from "./pretender.js";

const { Session } = patientClient();

const inBrowser = patientClient({ isInBrowser: true });
const HUGE = { ...metadata(1), padding: "x".repeat(100_000) };
const probed = refusal(400, "Request body is not a JSON object");

/** Replies as a node does behind a proxy that removes the header. */
const headerless = (_, response) => served(2)({ headers: {} }, response);

test("metadata that is too large for a header travels in the body of a GET", async (t) => {
  const { url, requests } = await pretender(t, probed, served(2));
  const session = new Session(url, { metadata: HUGE, token: "secret" });
  assert.equal((await session.get("k")).value, 1);
  const { method, headers, body } = requests[1];
  assert.deepEqual([method, JSON.parse(body)], ["GET", { "causal-metadata": HUGE }]);
  assert.equal(headers["content-length"], String(body.length));
  assert.equal(headers.authorization, "Bearer secret");
  assert.deepEqual(session.metadata, [metadata(2)]);
});

test("a GET with a body passes over broken responses", async (t) => {
  const cutOff = (_, response) => response.writeHead(200).write("{", () => response.destroy());
  const good = await pretender(t, (it, to) => (it.body === "0" ? probed : served(2))(it, to));
  for (const reply of [cutOff, proxyError(999), (_, response) => response.destroy()]) {
    const { url } = await pretender(t, reply);
    assert.equal((await new Session([url, good.url], { metadata: HUGE }).get("k")).value, 1);
  }
});

test("an aborted GET with a body closes its connection", async (t) => {
  for (const reply of [silence, (_, response) => response.writeHead(200).write("{")]) {
    const { url, requests } = await pretender(t, reply);
    const [controller, reason] = [new AbortController(), new Error("enough")];
    const session = new Session(url, { metadata: HUGE, deadline: Infinity });
    const call = session.get("k", { signal: controller.signal });
    await until(() => requests.length > 0);
    controller.abort(reason);
    await assert.rejects(call, reason);
    await requests[0].closed;
  }
});

test("with `fetch` alone, a read that needs a body fails and keeps the metadata", async (t) => {
  const cases = [
    [metadata(1), headerless, "a proxy removes the Causal-Metadata header"],
    [metadata(1), proxyError(400), "a proxy answers 400 to a Causal-Metadata header of 24 bytes"],
    [HUGE, served(2), "the session's metadata is too large for a request"],
  ];
  for (const [seen, reply, cause] of cases) {
    const { url, requests } = await pretender(t, reply);
    const message = new RegExp(`${cause}, and fetch cannot send a GET with a body`);
    const browser = new inBrowser.Session(url, { metadata: seen });
    for (const session of [browser, new Session(url, { metadata: seen, fetch })]) {
      await assert.rejects(session.get("k"), { name: "Unavailable", message });
      await assert.rejects(session.listPage(), { name: "Unavailable", message });
      assert.deepEqual(session.metadata, [seen]);
    }
    assert.ok(requests.every(({ body }) => body === ""));
  }
});

test("a CA file is refused where it would have no effect", () => {
  const caFile = "ca.pem";
  assert.throws(() => new inBrowser.Session("https://h:1", { caFile }), /caFile needs Node\.js/);
  assert.throws(() => new Session("https://h:1", { caFile, fetch }), /caFile or fetch, not both/);
  assert.throws(() => new Session("h:1", { caFile }), /no scheme; write https:\/\/h:1/);
});

test("an unusable CA file is refused with its fault", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "causet-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const open = (contents) => {
    const caFile = join(directory, "ca.pem");
    if (contents !== undefined) writeFileSync(caFile, contents);
    return new Session("https://h:1", { caFile });
  };
  const [pem] = rootCertificates;
  assert.throws(() => open(), /ca\.pem cannot be read: ENOENT/);
  assert.throws(() => open(""), /has no certificate/);
  assert.throws(() => open(pem + pem.slice(0, 99)), /incomplete or damaged/);
  assert.throws(() => open(pem.replace("MII", "AAA")), /incomplete or damaged/);
  assert.throws(() => open(pem.padEnd(5_000_000)), /larger than 4 MiB/);
  open(Buffer.from(`\ufeff${pem}`, "utf16le"));

  const isDiscreet = (error) => error instanceof TypeError && !error.message.includes("secret");
  const caFile = `causet_${"secret".repeat(8)}`;
  assert.throws(() => new Session("https://h:1", { caFile }), isDiscreet);
});
