/**
 * Writes the backup that parked.test.ts restores, with the SDK and the binary of a release:
 *
 *   node dist-tests/freeze-parked.js SDK/dist BINARY tests/testdata/parked-COMMIT.backup
 */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import type { Submitted } from "taskraft";
import { until } from "./mocks.js";
import { defineParked, FALLBACK_FORMS, TILL_FORMS, World } from "./parked.js";

const [dist, program, backup] = process.argv.slice(2) as [string, string, string];
const sdk: typeof import("taskraft") = await import(pathToFileURL(resolve(dist, "index.js")).href);
const { Master }: typeof import("taskraft/testing") = await import(pathToFileURL(resolve(dist, "testing.js")).href);

const master = await Master.open({ program });
sdk.connect({ masters: [master.http] });
const definitions = defineParked(sdk, new World());
const worker = new sdk.Worker(Object.values(definitions), { maxKept: 0 });

async function waitsFor(sent: Submitted<unknown>, name: string): Promise<void> {
  const isParked = async (): Promise<boolean> => {
    const { state, waits } = await sent.get();
    return state === "SCHEDULED" && waits.some((wait) => wait.name === name);
  };
  await until(isParked, `task ${sent.id} waits for ${name}`);
}

async function park(kind: string, uniqueKey: string, input: string, wait: string): Promise<Submitted<unknown>> {
  const sent = await definitions[kind]!.using({ uniqueKey, labels: { case: uniqueKey } }).submit(input);
  await waitsFor(sent, wait);
  return sent;
}

async function pay(sent: Submitted<unknown>, cards: string[]): Promise<void> {
  for (const card of cards) {
    const asking = sent.ask("pay", card);
    await (card === "bad" ? assert.rejects(asking, /bank said 402/) : asking);
    await waitsFor(sent, "pay");
  }
}

await park("order", "approved order", "", "approve");
await park("order", "cancelled order", "", "approve");
for (const form of FALLBACK_FORMS) {
  await park("fallback", `fallback ${form}`, form, "go");
}
for (const form of TILL_FORMS) {
  await pay(await park("till", `till ${form}`, form, "pay"), ["bad", "good", "bad"]);
}
await pay(await park("till", "repaired till", "plain", "pay"), ["bad"]);
await pay(await park("till", "failing till", "plain", "pay"), ["bad"]);
await pay(await park("payUntilPaid", "pay until paid", "", "pay"), ["bad", "bad"]);

const account = await park("account", "account", "0", "deposit");
for (const amount of [10, 20, 30, 40]) {
  await account.ask("deposit", amount);
}
await waitsFor(account, "deposit");

const race = await park("lostRace", "lost race", "", "approve");
await race.signal("late");
await waitsFor(race, "finish");

await worker.stop();
execFileSync(program, ["snapshot", "save", backup, "--masters", `127.0.0.1:${master.ports[0]}`], { stdio: "inherit" });
await master.close();
