// Two clients that outlive their masters: one awaits a result, and the other is idle.

import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

import { call, Client } from "../../../sdk/typescript/dist/index.js";

const queue = process.argv[2];
const task = await new Client().submit(call("gate", null, { queue }));
const awaited = task.result();

const idle = new Client();
await idle.submit(call("pad", 1, { queue }));
let known;
while (!existsSync(`${process.env.LEDGER}.replaced`)) {
  const { members } = idle.masters.roster;
  if (members !== known) {
    console.log("ready", members);
  }
  known = members;
  await setTimeout(20);
}
const padded = await idle.submit(call("pad", 3, { queue }));
await task.signal("open", "opened");
console.log("results:", await padded.result(), await awaited);
