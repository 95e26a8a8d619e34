/** This SDK with the real masters of releases: the previous one works, and an older one is rejected. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";

import { call, Client, task, Worker } from "taskraft";
import { endProcess, startMaster } from "../dist/testing.js";
import { MASTER, REPOSITORY, TASKRAFT } from "./places.js";

const PORTS = [MASTER, MASTER + 1, MASTER + 2];
const [GRPC, RAFT, HTTP] = PORTS.map((port) => `127.0.0.1:${port}`);

function build(commit: string): string {
  const binary = `${REPOSITORY}bin/taskraft-${commit}`;
  execFileSync(`${REPOSITORY}scripts/released.sh`, [binary, commit]);
  return binary;
}

const LEVEL_6 = build("5ea68c9");
const LEVEL_7 = build("7b74943");
const skip = existsSync(LEVEL_6) && existsSync(LEVEL_7) ? false : "this clone lacks the release";

const trip = task("trip", async (size: number, { saga, sleep, step }) => {
  const booking = await saga(() => step("book", () => "x".repeat(size)));
  await sleep("nap", 0.05);
  return booking.length;
});

/** Starts a master on a data directory, and returns a function that stops it. */
async function start(t: TestContext, binary: string, directory: string): Promise<() => Promise<void>> {
  const flags = ["--name", "n1", "--data-dir", join(directory, "n1"), "--peers", `n1=${RAFT}`, "--grpc-addr", GRPC!, "--raft-addr", RAFT!, "--http-addr", HTTP!];
  const master = await startMaster(binary, flags, PORTS, join(directory, "log"));
  const stop = (): Promise<void> => endProcess(master, "SIGKILL");
  t.after(stop);
  return stop;
}

test("masters are rejected until they are upgraded and finalized", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "taskraft-released-"));
  const client = new Client({ masters: [HTTP!] });
  const newWorker = (): Worker => new Worker([trip], { client, log: () => undefined }).on("error", () => undefined);
  const assertWorkerStops = async (detail: RegExp): Promise<void> => {
    const worker = newWorker();
    await assert.rejects(worker.done, { reason: "LEVEL_REFUSED", detail });
    await worker.stop().catch(() => undefined);
  };

  const stopOld = await start(t, LEVEL_6, directory);
  const tooOld = /^master n1 runs version 5ea68c9, which is too old for this SDK/;
  await assert.rejects(client.submit(trip.call(1)), { reason: "LEVEL_REFUSED", detail: tooOld });
  await assertWorkerStops(tooOld);
  assert.equal(execFileSync(LEVEL_6, ["task", "list", "--masters", GRPC!, "-o", "name"], { encoding: "utf8", stdio: "pipe" }), "");
  await stopOld();

  await start(t, LEVEL_7, directory);
  await assertWorkerStops(/^the cluster is at feature level 6, and this SDK needs level 7/);
  await client.admin.finalize(7);
  const worker = newWorker();
  const sent = await client.submit(trip.call(100_000));
  assert.equal(await sent.result({ timeout: 60 }).finally(() => worker.stop()), 100_000);
});

test("the previous release drops no limit, look-up or callback silently", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "taskraft-released-"));
  const stopOld = await start(t, LEVEL_7, directory);
  const client = new Client({ masters: [HTTP!] });
  const limited = task("limited", { rate: "1/s" }, () => 1);
  const waiting = await client.submit(limited.using({ requestId: "name" }).call());
  const workers = [
    [[limited], {}, /the option rate of task "limited" needs feature level 8/],
    [[trip], { queueSlots: { default: 1 } }, /queueSlots needs feature level 8/],
  ] as const;
  for (const [tasks, options, detail] of workers) {
    const worker = new Worker(tasks, { ...options, client, log: () => undefined }).on("error", () => undefined);
    await assert.rejects(worker.done, { reason: "LEVEL_REFUSED", detail }).finally(() => worker.stop());
  }
  assert.equal((await waiting.get()).attempts, 0);
  await assert.rejects(client.byRequestId("name"), { reason: "LEVEL_REFUSED", detail: /^byRequestId\(\) needs feature level 8/ });
  const followed = trip.using({ followUp: [call("after")] }).call(1);
  for (const send of [() => client.submit(followed), () => client.batch([followed]), () => client.schedule("daily", "@daily", followed)]) {
    await assert.rejects(send, /unknown key "followUp".*upgrade them/);
  }

  await stopOld();
  await start(t, TASKRAFT, directory);
  await assert.rejects(client.submit(followed), { reason: "LEVEL_REFUSED" });
});
