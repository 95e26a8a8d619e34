/** The statistics of kinds. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { MASTER, TASKRAFT } from "./places.js";

const check = task("check", { queue: "kinds", maxAttempts: 1 }, (ok: boolean) => assert.ok(ok));

test("queues.kinds() counts attempts", async (t) => {
  const master = await Master.open({ program: TASKRAFT, port: MASTER });
  const client = connect({ masters: [master.http] });
  const worker = new Worker([check], { log: () => undefined });
  t.after(async () => {
    await worker.stop();
    await master.close();
  });
  await (await check.submit(true)).result();
  await assert.rejects((await check.submit(false)).result());

  const report = await client.queues.kinds({ queue: "kinds", window: "5m" });
  const rows = report.kinds.map(({ kind, attempts, succeeded, failures, share }) => ({ kind, attempts, succeeded, failures, share }));
  assert.deepEqual(rows, [{ kind: "check", attempts: 2, succeeded: 1, failures: 1, share: 1 }]);
  assert.equal(report.window, 300);
  assert.ok(report.covered! > 0 && report.kinds[0]!.run!.p50! > 0);
  assert.equal((await client.queues.kinds({ stale: true })).window, 3600);
  assert.deepEqual((await client.queues.kinds({ queue: "unused" })).kinds, []);
  await assert.rejects(client.queues.kinds({ window: 0 }), /window/);
  await assert.rejects(client.queues.kinds({ windows: 60 } as never), TypeError);
});
