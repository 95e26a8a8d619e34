/** The workflows that the SDK and the master of release 7b749431 have suspended finish under this SDK. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { client, connect, NoAnswer, Permanent, type Submitted, task, TaskCancelled, Worker } from "taskraft";
import { Master, replay } from "taskraft/testing";
import { PATIENCE } from "./flows.js";
import { until } from "./mocks.js";
import { defineParked, FALLBACK_FORMS, TILL_FORMS, World } from "./parked.js";
import { MASTER, PACKAGE, TASKRAFT } from "./places.js";

const world = new World();
const definitions = defineParked({ Permanent, task }, world);
let master: Master;
let worker: Worker;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  const backup = join(PACKAGE, "tests", "testdata", "parked-7b749431.backup");
  execFileSync(TASKRAFT, ["snapshot", "restore", backup, "--masters", `127.0.0.1:${MASTER}`], { stdio: "pipe" });
  const { admin } = connect({ masters: [master.http] });
  await admin.finalize(8);
  await admin.resumeCluster();
  worker = new Worker(Object.values(definitions), { maxKept: 0, log: () => undefined });
});
after(async () => {
  await worker.stop();
  await master.close();
});

async function find(uniqueKey: string): Promise<Submitted<unknown>> {
  return (await client().find(uniqueKey))!;
}

function waitsFor(sent: Submitted<unknown>, name: string): Promise<void> {
  return until(async () => (await sent.parkedFor())?.name === name, `the wait for ${name}`);
}

describe("a parked workflow", { concurrency: true }, () => {
  test("completes its open saga", async () => {
    const sent = await find("approved order");
    await sent.signal("approve");
    await sent.signal("go");
    assert.equal(await sent.result(PATIENCE), "ship");
    assert.deepEqual(world.effects.get("approved order"), ["ship"]);
  });

  test("compensates for a cancellation once it has run again", async () => {
    const sent = await find("cancelled order");
    await sent.signal("approve");
    await waitsFor(sent, "go");
    await sent.cancel();
    await assert.rejects(sent.result(PATIENCE), TaskCancelled);
    assert.deepEqual(world.effects.get("cancelled order"), ["refund"]);
  });

  for (const form of FALLBACK_FORMS) {
    test(`continues after the fallback of an unrecorded error: ${form}`, async () => {
      const sent = await find(`fallback ${form}`);
      await sent.signal("go");
      assert.equal(await sent.result(PATIENCE), "ship");
      assert.deepEqual(world.effects.get(`fallback ${form}`), ["ship"]);
    });
  }

  for (const form of TILL_FORMS) {
    test(`repeats its rejections after errors: ${form}`, async () => {
      const sent = await find(`till ${form}`);
      const report = await replay(definitions.till!, await sent.record());
      assert.equal(report.outcome, "pending", report.error);
      assert.match(report.wouldRun[0]!, /^charge 0/);
      assert.equal(await sent.ask("pay", "good", PATIENCE), 3);
      await sent.signal("pay", "close");
      await sent.result(PATIENCE);
      assert.deepEqual(world.effects.get(`till ${form}`), ["good"]);
    });
  }

  test("stops if a step succeeds after its rejection", async () => {
    const sent = await find("repaired till");
    world.repaired.add("repaired till");
    await assert.rejects(sent.ask("pay", "good", PATIENCE), NoAnswer);
    assert.match((await sent.get()).error, /step "charge 0" had failed and has now succeeded, so give that step a retry policy/);
  });

  test("does not continue from a new unrecorded error", async () => {
    const sent = await find("failing till");
    await assert.rejects(sent.ask("pay", "bad", PATIENCE), NoAnswer);
    assert.match((await sent.get()).error, /step "charge 1" failed without a retry policy/);
  });

  test("lets a step succeed for a later request", async () => {
    const sent = await find("pay until paid");
    await sent.ask("pay", "good", PATIENCE);
    await waitsFor(sent, "go");
    await sent.signal("go");
    assert.equal(await sent.result(PATIENCE), "paid");
    assert.deepEqual(world.effects.get("pay until paid"), ["good"]);
  });

  test("keeps the state of an entity", async () => {
    const account = definitions.account!.using({ uniqueKey: "account" });
    for (const balance of [107, 114, 121]) {
      assert.equal(await account.askWithStart("0", "deposit", 7, PATIENCE), balance);
    }
    assert.equal(await (await account.signalWithStart("0", "deposit", 0)).result(PATIENCE), 121);
    assert.deepEqual(world.effects.get("account"), ["book 7", "book 7", "book 7"]);
  });

  test("does not compensate late for a race that it has lost", async () => {
    const sent = await find("lost race");
    await sent.signal("finish");
    assert.equal(await sent.result(PATIENCE), "apologize");
    assert.deepEqual(world.effects.get("lost race"), ["apologize"]);
  });
});
