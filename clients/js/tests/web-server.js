// The web server of tests/system/web/servers.rs, with the middleware that KIND names.

import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { Session } from "../causet.js";
import { causalHandler, causalMiddleware } from "../web/index.js";

const { PORT, NODE, KIND, POLICY } = process.env;
const session = new Session(NODE, { deadline: 60 });
const options = { session, secret: "one for all servers", strict: POLICY === "Strict" };

async function serve(causet, { pathname, searchParams }) {
  const { key, value, pause } = Object.fromEntries(searchParams);
  if (pathname === "/put") return causet.put(key, value);
  const entry = await causet.get(key);
  await sleep(Number(pause ?? 0));
  return { value: entry?.value ?? null, stale: causet.mayBeStale };
}

const middleware = causalMiddleware(options);
const handler = causalHandler(options, async (request, causet) => {
  return Response.json(await serve(causet, new URL(request.url)));
});

createServer(async (req, res) => {
  const url = new URL(req.url, "http://localhost");
  res.setHeader("Access-Control-Allow-Origin", req.headers.origin ?? "*");
  res.setHeader("Access-Control-Allow-Credentials", "true");
  if (KIND === "Express") {
    middleware(req, res, async () => res.end(JSON.stringify(await serve(req.causet, url))));
  } else {
    const response = await handler(new Request(url, { method: req.method, headers: req.headers }));
    res.setHeader("Set-Cookie", response.headers.getSetCookie());
    res.end(await response.text());
  }
}).listen(PORT, "127.0.0.1");
