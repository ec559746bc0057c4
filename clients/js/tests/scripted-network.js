// The nodes of a scripted case. tests/support/client_cases/scripted.rs describes their format.

import { silence } from "./pretender.js";
import { VirtualWorld } from "./virtual.js";

function refuse(_, response) {
  const cause = Object.assign(new Error("connection refused"), { syscall: "connect" });
  response.destroy(new TypeError("fetch failed", { cause }));
}

/** Passes a reply on as `fetch` does: its head once that is complete, and then its body. */
async function play(pieces, response, clock) {
  let head = "";
  let bytesLeft = null;
  for (const [pause, text] of pieces) {
    await clock.sleep(pause);
    if (text === null || response.isClosed) return response.destroy();
    let body = text;
    if (bytesLeft === null) {
      [head, body] = (head + text).split("\r\n\r\n");
      if (body === undefined) continue;
      const [statusLine, ...lines] = head.split("\r\n");
      const headers = Object.fromEntries(lines.map((line) => line.split(": ")));
      response.writeHead(Number(statusLine.split(" ")[1]), headers);
      bytesLeft = Number(headers["Content-Length"]);
    }
    response.write(body);
    bytesLeft -= body.length;
    if (bytesLeft === 0) response.end();
  }
}

export class ScriptedNetwork extends VirtualWorld {
  #requests = [];
  #began = this.clock.now;

  /** Adds the nodes of a script's `network`, and returns their URLs. */
  addNodes(nodes) {
    return Object.entries(nodes).map(([host, node]) => {
      const { url } = this.node(...this.#replies(node).map((it) => this.#recorded(host, it)));
      // Only a TLS handshake can stall in a way that the client tells from a silent node.
      return node === "stalls" ? url.replace("http:", "https:") : url;
    });
  }

  /** Returns the duration and the requests of the step that has just ended. */
  endStep() {
    const step = { ms: this.#elapsed, requests: this.#requests.splice(0) };
    this.#began = this.clock.now;
    return step;
  }

  get #elapsed() {
    return Math.round(this.clock.now - this.#began);
  }

  #replies(node) {
    if (node === "refuses") return [refuse];
    if (node === "stalls") return [silence];
    return node.map((pieces) => (_, response) => play(pieces, response, this.clock));
  }

  #recorded(host, reply) {
    return (request, response) => {
      this.#requests.push({ host, ms: this.#elapsed, prefer: request.headers.prefer ?? null });
      reply(request, response);
    };
  }
}
