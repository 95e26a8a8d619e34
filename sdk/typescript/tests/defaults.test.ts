/** An application that sets no option beyond a timeout has every effect right, whatever happens to it. */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { call } from "taskraft";
import { Cluster } from "./cluster.js";
import { all, until } from "./mocks.js";
import { project } from "./projects.js";
import { ended } from "./workers.js";

const APPLICATION = `
  import { appendFileSync } from "node:fs";
  import { setTimeout } from "node:timers/promises";
  import { periodic, task, work } from "taskraft";

  const note = (effect) => appendFileSync("ledger", effect + "\\n");

  const bill = task("bill", { timeout: 1 }, async () => {
    note("bill begins");
    for (let row = 0; row < 65; row++) await setTimeout(200); // longer than a hung handler gets
    note("billed");
  });
  const fetch = task("fetch", { timeout: 1 }, async (_, { failures }) => {
    if (failures === 0) await new Promise(() => {});
    note("fetched");
  });
  const remind = task("remind", () => note("reminded"));
  const sync = task("sync", async (page) => {
    note("synced " + page);
    if (page < 3) await sync.using({ uniqueKey: "customer-7" }).submit(page + 1);
  });
  const report = task("report", async () => {
    note("report begins");
    await setTimeout(1500);
    note("report ends");
  });
  const purge = task("purge", () => note("purged"));

  periodic(report, "@every 1s");
  if (process.argv[2] === "first") periodic(purge, "@every 1s");
  await work([bill, fetch, remind, sync, report, purge]);`;

async function stop(worker: ChildProcess): Promise<void> {
  worker.kill("SIGTERM");
  assert.equal(await ended(worker), 0);
}

test("an application without options", { timeout: 240_000 }, async (t) => {
  const cluster = await Cluster.open();
  t.after(() => cluster.close());
  const { client } = cluster;
  const directory = project(t, { "worker.mjs": APPLICATION, ledger: "" });
  const effects = (): string[] => readFileSync(join(directory, "ledger"), "utf8").split("\n").filter(Boolean);
  const count = (effect: string): number => effects().filter((one) => one === effect).length;
  const deploy = async (version: string): Promise<ChildProcess> => {
    const known = (await all(client.workers.list())).length;
    const env = { ...process.env, TASKRAFT_HTTP: cluster.http.join(",") };
    const worker = spawn(process.execPath, ["worker.mjs", version], { cwd: directory, env, stdio: "ignore" });
    t.after(() => worker.kill("SIGKILL"));
    await until(async () => (await all(client.workers.list())).length > known, "the worker is known");
    return worker;
  };

  const keyed = ["remind", "sync"].map((kind) => call(kind, 1, { uniqueKey: "customer-7" }));
  const tasks = await client.submitMany([call("bill", 1, { timeout: 1 }), call("fetch", 1, { timeout: 1 }), ...keyed]);
  const first = await deploy("first");
  await until(() => count("bill begins") && count("synced 3") && count("purged"), "the jobs run");
  const leader = await cluster.leader();
  await cluster.kill(leader);
  await cluster.start(leader);
  await Promise.all(tasks.map((one) => one.result({ timeout: 60 })));

  const second = await deploy("second");
  await stop(first);
  await until(async () => (await client.schedules.get("purge")).dormantSince, "the removed schedule has stopped");

  await stop(second);
  const fired = (await client.schedules.get("report")).lastTime!;
  await setTimeout(3000);
  assert.ok((await client.schedules.get("report")).lastTime! > fired);
  assert.equal((await all(client.tasks.list("kind=report state=READY,SCHEDULED"))).length, 1);

  const [purged, reported] = [count("purged"), count("report ends")];
  const rolledBack = await deploy("first");
  await until(() => count("purged") > purged + 1 && count("report ends") > reported, "the rollback has woken the schedule");
  await stop(rolledBack);

  const once = ["bill begins", "billed", "fetched", "reminded", "synced 1", "synced 2", "synced 3"];
  assert.deepEqual(effects().filter((effect) => !/^(report|purged)/.test(effect)).toSorted(), once);
  const reports = effects().filter((effect) => effect.startsWith("report"));
  assert.deepEqual(reports, Array.from({ length: reports.length / 2 }, () => ["report begins", "report ends"]).flat());
});
