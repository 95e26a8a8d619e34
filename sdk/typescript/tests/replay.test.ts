/** Testing new code against exported histories, which come from one real master. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { pathToFileURL } from "node:url";

import { type Attempt, client, type Json, type Middleware, Permanent, type Submitted, type Task, task, Worker } from "taskraft";
import { CannotReplay, inline, replay } from "taskraft/testing";
import { newKeys, PATIENCE, serve, useMaster } from "./flows.js";
import { all, until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

useMaster();

const options = { queue: "replayed", maxAttempts: 1 };
const parcel = task("parcel", options, (size: number) => "x".repeat(size));
const shipment = task("shipment", options, async ({ size, again }: { size: number; again?: boolean }, attempt): Promise<number> => {
  if (again) {
    return attempt.restart({ size });
  }
  const price = await attempt.step("price", () => 7);
  await attempt.step("label", () => "x".repeat(size));
  const packed = await attempt.callTask("pack", parcel.call(size));
  return price + packed.length + (await attempt.waitSignal<number>("go"));
});

const PENDING = { outcome: "pending", ok: true, result: undefined, error: undefined, wouldRun: [], wouldWait: [], wouldPublish: [], unused: [] };
const effect = (): never => assert.fail("a replay test has run a step");
const changed = (handler: (attempt: Attempt) => unknown): Task<unknown, unknown> => task("shipment", (_: unknown, attempt) => handler(attempt));
const cannot = (message: RegExp) => (e: unknown) => e instanceof CannotReplay && message.test(e.message);

async function waiting<Result>(submitting: Promise<Submitted<Result>>): Promise<Submitted<Result>> {
  const sent = await submitting;
  await until(async () => (await sent.parkedFor())?.name === "go", "the wait");
  return sent;
}

let worker: Worker | undefined;
let first: Promise<Submitted<number>> | undefined;
after(() => worker?.stop(AbortSignal.abort()));

/** Returns the record of a task that waits for its signal. */
async function exported(): Promise<Json> {
  worker ??= new Worker([shipment, parcel], { queues: { replayed: 1, "replayed-kept": 1 }, log: () => undefined });
  first ??= waiting(shipment.submit({ size: 1 }));
  return (await first).record();
}

test("unchanged code reaches the open wait", async () => {
  assert.deepEqual(await replay(shipment, await exported()), PENDING);
});

test("a renamed step would run again", async () => {
  const renamed = changed(async ({ step, publish }) => {
    await step("price", effect);
    await publish("status", "priced");
    await step("print label", effect);
  });
  assert.deepEqual(await replay(renamed, await exported()), { ...PENDING, wouldRun: ["print label"], wouldPublish: ["status"], unused: ["label", "pack"] });
});

test("every branch gets as far as it can", async () => {
  const history = await exported();
  const wider = changed(async ({ step, callTask, sleep, waitSignal }) => {
    await step("price", effect);
    await callTask("pack", parcel.call(1));
    const late = setTimeout(100).then(() => Promise.all([step("a", effect), step("b", effect)]));
    await Promise.all([callTask("second", parcel.call(1)), sleep("rest", "1h"), late, waitSignal("go")]);
  });
  const tasks = (await all(client().tasks.list())).length;
  const { wouldRun, wouldWait, unused } = await replay(wider, history);
  assert.deepEqual([wouldRun, wouldWait.sort(), unused], [["a", "b"], ["rest", "second"], ["label"]]);
  assert.equal((await all(client().tasks.list())).length, tasks);
});

test("a timeout around a new step is no failure", async () => {
  const hasty = changed(({ step }) => Promise.race([step("new", effect), setTimeout(3000, null, { ref: false }).then(() => Promise.reject(new Error("late")))]));
  assert.deepEqual(await replay(hasty, { ...(await exported()), steps: [], waits: [] }), { ...PENDING, wouldRun: ["new"] });
});

test("failures and restarts", async () => {
  const history = await exported();
  const moved = await replay(changed(({ callTask }) => callTask("price", parcel.call(1))), history);
  assert.deepEqual([moved.outcome, moved.ok], ["failed", false]);
  assert.match(moved.error!, /is recorded as a step/);
  assert.equal((await replay(changed(({ restart }) => restart({})), history)).outcome, "restarted");
});

test("compensations, steps after a cancelled child and steps of middleware would run", async () => {
  const history = await exported();
  const failing = changed(({ saga, step }) =>
    saga(async (onFailure) => {
      await step("price", effect);
      onFailure("refund", effect);
      throw new Permanent("no");
    }),
  );
  assert.deepEqual((await replay(failing, history)).wouldRun, ["refund"]);
  const racing = changed(async ({ step, callTask }) => {
    const slow = callTask("slow", parcel.call(1));
    await Promise.race([slow, step("price", effect)]);
    slow.cancel();
    await step("undo", effect);
  });
  const waits = [{ kind: "STEP_CALL", name: "slow", task: "99", since: history.submit_time }];
  assert.deepEqual(await replay(racing, { ...history, steps: history.steps.slice(0, 1), waits }), { ...PENDING, wouldRun: ["undo"] });
  const audit: Middleware = async (_, attempt, next) => {
    await attempt.step("audit", effect);
    return next();
  };
  const audited = await replay(shipment, history, { middleware: [audit] });
  assert.deepEqual([audited.outcome, audited.wouldRun], ["pending", ["audit"]]);
});

/** Its first step has steps inside it. The tests of the other SDKs have the same handler. */
async function nesting(outer: string, { step, sleep, waitSignal }: Attempt): Promise<void> {
  const decline = (name: string): Promise<unknown> => step(name, () => Promise.reject(new Error("no")), { maxAttempts: 1 }).catch(() => undefined);
  await step(outer, async () => {
    await decline("inner failure");
    return step("inner", () => undefined);
  });
  await decline("failure");
  await sleep("nap", 0);
  await Promise.all([sleep("deadline", "1h"), waitSignal("go")]);
}

for (const sealed of [false, true]) {
  test(`nested steps, failures and sleeps${sealed ? ", encrypted" : ""}`, async (t) => {
    const own = { queue: `nesting-${sealed}`, ...(sealed && { keys: newKeys() }) };
    const named = (outer: string): Task<undefined, void> => task("nesting", own, (_: undefined, attempt) => nesting(outer, attempt));
    serve(t, [named("outer")]);
    const sent = await named("outer").submit();
    await until(async () => (await sent.record()).waits?.length === 2, "the waits");
    assert.deepEqual(await replay(named("outer"), sent.id), PENDING);
    assert.deepEqual(await replay(named("renamed"), sent.id), { ...PENDING, wouldRun: ["renamed"], unused: ["outer", "failure", "nap", "deadline"] });
  });
}

/** "a|b" is a race, and "a&b" needs both signals. A name that begins with "ask" is a request. */
async function awaitEach(waits: string, { nextRequest, waitSignal }: Attempt): Promise<void> {
  for (const wait of waits.split(" ")) {
    if (wait.startsWith("ask")) {
      await (await nextRequest(wait)).answer(1);
    } else {
      const signals = wait.split(/[|&]/).map((name) => waitSignal(name));
      await (wait.includes("|") ? Promise.race(signals) : Promise.all(signals));
    }
  }
}

test("received signals that new code does not ask for", async () => {
  const history = await exported();
  const time = history.submit_time;
  const early = (name: string, more = {}): Json => ({ kind: "STEP_SIGNAL", name, time, ...more });
  const late = (name: string, more = {}): Json => early(name, { since: time, ...more });
  const cases: [string, Json[], Json[], string, string[]][] = [
    ["go end", [late("go")], [late("end")], "start end", ["go"]],
    ["go end", [late("go")], [late("end")], "end", ["go"]],
    ["go go end", [early("go"), late("go", { kind: "STEP_REPEATED_SIGNAL", index: 1 })], [late("end")], "go end", ["go"]],
    ["go go", [early("go")], [late("go", { index: 1 })], "start", ["go"]],
    ["ask end", [early("ask", { request_id: "r", answered: true })], [late("end")], "asks end", ["ask"]],
    ["end", [early("stray")], [late("end")], "start", []],
    ["a|b end", [late("a"), late("b")], [late("end")], "c|b end", ["a"]],
    ["a|b", [late("a"), late("b")], [], "c|b", ["a"]],
    ["a&b", [late("a")], [late("b")], "c&b", ["a"]],
  ];
  for (const [old, steps, waits, next, unused] of cases) {
    const replayed = (code: string) => replay(changed((attempt) => awaitEach(code, attempt)), { ...history, steps, waits });
    assert.deepEqual(await replayed(old), { ...PENDING, outcome: waits.length > 0 ? "pending" : "returned" }, old);
    assert.deepEqual((await replayed(next)).unused, unused, `${old} as ${next}`);
  }
});

test("files as people save them, and typed records", async () => {
  const history = await exported();
  const printed = execFileSync(TASKRAFT, ["task", "get", history.id, "-o", "json", "--masters", `127.0.0.1:${MASTER}`], { encoding: "utf8" });
  const info = await (await first!).get();
  const file = join(mkdtempSync(join(tmpdir(), "taskraft-replay-")), "history.json");
  assert.deepEqual(await replay(shipment, info), PENDING);
  for (const text of [printed, JSON.stringify({ task: history }), JSON.stringify(info)]) {
    for (const data of [Buffer.from(text), Buffer.from(`\ufeff${text}`), Buffer.from(`\ufeff${text}`, "utf16le")]) {
      writeFileSync(file, data);
      for (const given of [file, pathToFileURL(file), data, `\ufeff${text}`]) {
        assert.deepEqual(await replay(shipment, given), PENDING);
      }
    }
  }
});

test("a succeeded task needs keep-steps", async () => {
  await exported();
  await client().queues.update("replayed-kept", { keepSteps: true });
  const dropped = await waiting(shipment.submit({ size: 1 }));
  const kept = await waiting(shipment.using({ queue: "replayed-kept" }).submit({ size: 2, again: true }));
  for (const sent of [dropped, kept]) {
    await sent.signal("go", 10);
    await sent.result(PATIENCE);
  }
  await assert.rejects(replay(shipment, dropped.id), cannot(/queue set replayed --keep-steps/));
  assert.deepEqual(await replay(shipment, kept.id), { ...PENDING, outcome: "returned", result: 19 });
});

test("large values need a client", async () => {
  await exported();
  const { id } = await waiting(shipment.submit({ size: 100_000 }));
  const bare = await client().masters.get(`/v1/tasks/${id}`);
  await assert.rejects(replay(shipment, bare), cannot(/lacks the result of "label" and 1 more values: pass the task's id and a client/));
  const measure = changed(async ({ step, callTask }) => [(await step("label", () => "")).length, (await callTask("pack", parcel.call(1))).length]);
  for (const given of [id, bare]) {
    assert.deepEqual((await replay(measure, given, { client: client() })).result, [100_000, 100_000]);
  }
});

test("incomplete records", async () => {
  const history = await exported();
  const row = (await all(client().tasks.list())).find(({ id }) => id === Number(history.id))!;
  const cases: [object, RegExp][] = [
    [row, /it is a row of a list/],
    [{ ...row, summary: "" }, /lacks the role read on queue replayed/],
    [{ ...history, payload_removed: true }, /archived without/],
    [{ tasks: [history, history] }, /has 2 tasks/],
    [{ reason: "TASK_NOT_FOUND" }, /not the record of a task/],
    [Buffer.from("ID  STATE"), /not JSON/],
  ];
  for (const [given, message] of cases) {
    await assert.rejects(replay(shipment, given), cannot(message));
  }
  await assert.rejects(replay(parcel, history), cannot(/has the kind "shipment", not "parcel"/));
});

test("an encrypted history needs its keys", async (t) => {
  const keys = newKeys();
  const secret = task("secret", { queue: "secret", keys }, async (_: undefined, { step, waitSignal }) => [await step("pin", () => 1234), await waitSignal("go")]);
  serve(t, [secret]);
  const history = await (await waiting(secret.submit())).record();
  assert.equal((await replay(task("secret", { keys }, (_: undefined, { step }) => step("pin", effect)), history)).result, 1234);
  await assert.rejects(replay(task("secret", effect), history), cannot(/is encrypted/));
});

test("a record of inline mode", async (t) => {
  const mode = inline([shipment, parcel]);
  t.after(() => mode.close());
  const sent = await shipment.submit({ size: 2, again: true });
  assert.deepEqual(await replay(shipment, await sent.record()), PENDING);
  await sent.signal("go", 1);
  assert.equal((await replay(shipment, sent.id)).result, 10);
});
