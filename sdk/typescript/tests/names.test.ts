/** Tasks that are named by their requestId, and followUp callbacks, with a master and in inline mode. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { type Attempt, call, client, type HandlingOptions, InvalidInput, outboxInsert, Permanent, type Task, task, TaskCancelled } from "taskraft";
import { inline } from "taskraft/testing";
import { z } from "zod";
import { flow, newKeys, PATIENCE, serve, useMaster } from "./flows.js";
import { all, until } from "./mocks.js";
import { inProcess, inThread } from "./picky.js";

useMaster();

/** Runs a test with a worker, and in inline mode. */
function both(name: string, body: (start: (...tasks: Task<any, unknown>[]) => void) => Promise<void>): void {
  test(name, (t: TestContext) => body((...tasks) => serve(t, tasks)));
  test(`${name}, inline`, (t) => body((...tasks) => t.after(inline(tasks).close)));
}

/** Returns a callback that notes the ending of its input. */
function noting(endings: string[], options: HandlingOptions = {}): Task<undefined, void> {
  return flow(async ({ inputs }: Attempt) => {
    for (const input of await all(inputs())) {
      endings.push(`${input.requestId}: ${input.state} (${input.reason}|${input.error}) ${input.payload()}`);
    }
  }, options);
}

both("a finished task is found by its name, and its handler knows the name", async (start) => {
  const named = flow(({ requestId }) => `I am "${requestId}"`, { keys: newKeys() });
  start(named);
  assert.equal(await named.run(undefined, PATIENCE), 'I am ""');
  const sent = await named.using({ requestId: "order 17/a&b" }).submit();
  await sent.result(PATIENCE);
  const found = await client().byRequestId("order 17/a&b", { task: named });
  const result: string = await found.result();
  assert.deepEqual([found.id, result], [sent.id, 'I am "order 17/a&b"']);
  await assert.rejects(client().byRequestId("unused"), { reason: "TASK_NOT_FOUND" });
  await assert.rejects(client().byRequestId(""), /got the request id '', want a string/);
});

both("a queue or a kind selects among tasks with one name", async (start) => {
  start(flow(() => 1));
  const first = await client().submit(call("a", 1, { queue: "left", requestId: "twin" }));
  const second = await client().submit(call("b", 1, { queue: "right", requestId: "twin" }));
  await assert.rejects(client().byRequestId("twin"), { reason: "KEY_AMBIGUOUS" });
  assert.equal((await client().byRequestId("twin", { queue: "left" })).id, first.id);
  assert.equal((await client().byRequestId("twin", { kind: "b" })).id, second.id);
  assert.equal((await client().byRequestId("twin", { task: task("b", { queue: "elsewhere" }, () => 1) })).id, second.id);
});

test("isolated handlers and middleware know the name", async (t) => {
  const seen: string[] = [];
  serve(t, [inThread, inProcess], { middleware: [(_input, { requestId }, next) => (seen.push(requestId), next())] });
  assert.equal(await inThread.using({ requestId: "one" }).run("name", PATIENCE), "one");
  assert.equal(await inProcess.using({ requestId: "two" }).run("name", PATIENCE), "two");
  assert.deepEqual(seen, ["one", "two"]);
});

both("a followUp of an encrypted task learns how the task has ended", async (start) => {
  const endings: string[] = [];
  const keys = newKeys();
  const after = noting(endings, { keys });
  const job = task(`${after.kind}-job`, { queue: "jobs", keys, followUp: [after.call()] }, (act: string, { waitSignal }) => {
    if (act === "fail") {
      throw new Permanent("broken");
    }
    return act === "wait" ? waitSignal("never") : act;
  });
  start(job, after);
  await job.using({ requestId: "good" }).submit("return");
  await job.using({ requestId: "bad" }).submit("fail");
  const waiting = await job.using({ requestId: "slow" }).submit("wait");
  await until(() => waiting.parkedFor(), "the suspension");
  await (await client().byRequestId("slow", { task: job })).cancel("not needed");
  await assert.rejects(waiting.result(PATIENCE), TaskCancelled);
  await until(() => endings.length >= 3, "the callbacks");
  assert.deepEqual(endings.sort(), ["bad: DEAD (permanent|broken) fail", "good: SUCCEEDED (|) return", "slow: CANCELLED (not needed|) wait"]);
});

both("a child task has a followUp", async (start) => {
  const endings: string[] = [];
  const after = noting(endings);
  const child = task(`${after.kind}-child`, { followUp: [after.call()] }, (n: number) => n);
  const parent = flow(({ callTask }) => callTask("child", child.call(7)));
  start(parent, child, after);
  assert.equal(await parent.run(undefined, PATIENCE), 7);
  await until(() => endings.length > 0, "the callback");
  assert.deepEqual(endings, [": SUCCEEDED (|) 7"]);
});

test("a debounce submits the followUp of the replaced version", async (t) => {
  const endings: string[] = [];
  const after = noting(endings);
  serve(t, [after]);
  for (const version of ["first", "second"]) {
    const options = { queue: "debounced", uniqueKey: "page", onExisting: "replace", requestId: version } as const;
    await client().submit(call("index", version, { ...options, followUp: [after.call()] }));
  }
  await until(() => endings.length > 0, "the callback");
  assert.deepEqual(endings, ["first: CANCELLED (replaced|) first"]);
});

test("inline mode submits a followUp again if a DEAD saga is cancelled", async (t) => {
  const endings: string[] = [];
  const after = noting(endings);
  const order = flow(({ saga, step }) => saga(async (onFailure) => {
    onFailure("refund", () => undefined);
    await step("ship", () => Promise.reject(new Error("down")));
  }), { followUp: [after.call()] });
  t.after(inline([order, after]).close);
  const sent = await order.submit();
  assert.equal(await sent.cancel("undo"), true);
  assert.deepEqual(endings.map((ending) => ending.split(" ")[1]), ["DEAD", "CANCELLED"]);
});

test("a followUp is added to the definition's, and is checked before a commit", async () => {
  const job = task("job", { followUp: [call("first")] }, () => 1);
  const { values } = await outboxInsert("sqlite", job.using({ followUp: [call("second")] }).call());
  assert.deepEqual(JSON.parse(values[0]).followUp, [{ kind: "first" }, { kind: "second" }]);
  await assert.rejects(outboxInsert("sqlite", call("job", 1, { followUp: [call("late", 1, { priority: 101 })] })), /follow_up\[0\]\.priority/);
  const typed = task("typed", { input: z.string() }, () => 1);
  await assert.rejects(job.using({ followUp: [typed.call(1 as never)] }).submit(), InvalidInput);
});
