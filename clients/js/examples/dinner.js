// Ann asks, Bob answers and Cid reads, each at another node. Cid never sees the answer without its
// question, even if one of the nodes is killed or frozen.
//
//   node dinner.js http://127.0.0.1:8090 http://127.0.0.1:8091 http://127.0.0.1:8092

import { Session } from "causet";

// The defaults are the nodes of `causet cluster`.
const given = process.argv.slice(2);
const nodes = given.length > 0 ? given : [8090, 8091, 8092].map((port) => `127.0.0.1:${port}`);

/** Returns a session that asks this node first. */
function at(number) {
  const first = number % nodes.length;
  return new Session([...nodes.slice(first), ...nodes.slice(0, first)]);
}

const ann = at(0);
await ann.put("question", "Where do we eat?");
// This text travels with the news that there is a question.
const message = ann.save();

const bob = at(1);
bob.restore(message);
const question = await bob.get("question");
await bob.put("answer", `${question.value} At the harbour.`);

const cid = at(2);
cid.restore(bob.save());
for (const key of ["question", "answer"]) {
  console.log(`${key}: ${(await cid.get(key)).value}`);
}
