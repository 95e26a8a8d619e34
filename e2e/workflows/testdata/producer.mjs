// A client that stays connected through a restore, and prints what became of its calls.

import { call, client } from "../../../sdk/typescript/dist/index.js";

const idle = () => client().submit(call("idle", null, { queue: "idle" }));

async function submit() {
  for (;;) {
    const task = await idle();
    if (task.id > 1e9) {
      await task.get();
      return "submitted";
    }
  }
}

const lost = await idle();
const events = client().events({ task: lost.id });
await events.next();
const calls = [submit(), client().task(Number(process.argv[2])).result(), lost.result(), events.next()];
console.log("ready");
console.log(...(await Promise.all(calls.map((one) => one.catch((e) => e.reason ?? e)))));
