/** Published values and requests, with a real master and in inline mode. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { AskTimeout, type Attempt, Client, client, type Json, NoAnswer, NotInTime, NotYet, NoValue, RequestRejected, type StandardSchema } from "taskraft";
import { type Submitted, type Task, task, TaskDead, type WorkerOptions } from "taskraft";
import { inline, replay } from "taskraft/testing";
import { flow, newKeys, park, PATIENCE, serve, useMaster } from "./flows.js";
import { inProcess, inThread } from "./heavy.js";
import { all, lossy, Mock, until } from "./mocks.js";
import { MASTER } from "./places.js";

useMaster();

const NUMBER: StandardSchema<number, number> = {
  "~standard": { version: 1, vendor: "test", validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "want a number" }] }) },
};

/** Adds up what it is asked to, and ends with 0. */
async function account({ publish, nextRequest }: Attempt): Promise<number> {
  for (let total = 0; ; ) {
    await publish("total", total);
    const { value, answer, reject } = await nextRequest<number, number>("add", { input: NUMBER });
    if (value === 0) {
      return total;
    }
    if (value < 0) {
      await reject("no debts");
    } else {
      total += value;
      await answer(total);
      await reject("only the first answer counts");
    }
  }
}

const versionOf = async (sent: Submitted<unknown>, name: string): Promise<number> =>
  (await sent.record()).steps.findLast((step: Json) => step.kind === "STEP_VALUE" && step.name === name).index;

type Start = (t: TestContext, tasks: Task<any, unknown>[]) => void;

const served = (options: WorkerOptions): Start => (t, tasks) => void serve(t, tasks, options);
const inlined: Start = (t, tasks) => t.after(inline(tasks).close);

for (const [mode, start] of Object.entries({ kept: served({}), replayed: served({ maxKept: 0 }), inline: inlined })) {
  describe(mode, { concurrency: mode !== "inline" }, () => {
    test("answers, rejections, repeated requests and no answer", async (t) => {
      const adding = flow(account);
      start(t, [adding]);
      const sent = await adding.submit();
      assert.equal(await sent.value("total", PATIENCE), 0);
      assert.equal(await sent.ask("add", 5, { requestId: "a" }), 5);
      await assert.rejects(sent.ask("add", -1), (e) => e instanceof RequestRejected && e.error === "no debts" && e.id === sent.id);
      await assert.rejects(sent.ask("add", "five"), (e) => e instanceof RequestRejected && /cannot be decoded.*want a number/.test(e.error));
      await sent.signal("add", 1);
      assert.equal(await client().ask(sent.id, "add", 2), 8);
      assert.equal(await sent.ask("add", 5, { requestId: "a" }), 5);
      const watched = all(sent.watchValue("total"));
      await assert.rejects(sent.ask("add", 0), (e) => e instanceof NoAnswer && e.state === "SUCCEEDED");
      assert.deepEqual([await sent.result(), await sent.value("total"), (await watched).at(-1)], [8, 8, 8]);
      assert.equal(await versionOf(sent, "total"), 5); // no replay has published again
      await assert.rejects(sent.value("other", PATIENCE), NoValue);
    });

    test("by unique key, also after the task has finished", async (t) => {
      const uniqueKey = `account ${mode}`;
      const adding = flow(account, { uniqueKey });
      start(t, [adding]);
      assert.equal(await adding.askWithStart(undefined, "add", 3, { requestId: "first" }), 3);
      assert.equal(await adding.askWithStart(undefined, "add", 4), 7);
      await assert.rejects(client().ask({ uniqueKey }, "add", 0), NoAnswer);
      assert.equal(await client().value({ uniqueKey }, "total"), 7);
      assert.deepEqual(await all(client().watchValue({ uniqueKey }, "total")), [7]);
      assert.equal(await client().ask({ uniqueKey }, "add", 3, { requestId: "first" }), 3);
      assert.equal(await adding.askWithStart(undefined, "add", 3, { requestId: "first" }), 3);
      await assert.rejects(client().ask({ uniqueKey }, "add", 3), { reason: "TASK_NOT_FOUND" });
    });

    test("a timeout tells how to repeat the request", async (t) => {
      const late = flow(async (attempt) => (await attempt.waitSignal("open"), account(attempt)));
      start(t, [late]);
      const sent = await late.submit();
      await assert.rejects(sent.value("total"), NoValue);
      await assert.rejects(sent.value("total", { timeout: "20ms" }), NoValue);
      await assert.rejects(all(sent.watchValue("total", { timeout: "20ms" })), NotYet);
      await assert.rejects(sent.ask("add", 0, { signal: AbortSignal.abort("stop") }), (e) => e === "stop");
      const timeout: AskTimeout = await sent.ask<never>("add", 5, { timeout: "20ms" }).catch((e) => e);
      assert.deepEqual([timeout instanceof AskTimeout, timeout.id], [true, sent.id]);
      await sent.signal("open");
      assert.equal(await sent.ask("add", 5, { requestId: timeout.requestId }), 5);
    });

    test("a restart keeps values and unreceived requests", async (t) => {
      const name = `rounds-${mode}`;
      const rounds = task(name, { queue: name }, async (round: number, { publish, waitSignal, nextRequest, restart }) => {
        await publish("round", round);
        if (round === 0) {
          await publish("first", true);
          await waitSignal("next");
          return restart(1);
        }
        return (await nextRequest("which")).answer(round);
      });
      start(t, [rounds]);
      const sent = await rounds.submit(0);
      await assert.rejects(sent.ask("which", null, { requestId: "r", timeout: 0.01 }), AskTimeout);
      await sent.signal("next");
      assert.equal(await sent.ask("which", null, { requestId: "r" }), 1);
      assert.deepEqual([await sent.value("round"), await sent.value("first"), await versionOf(sent, "round")], [1, true, 2]);
    });

    test("large and encrypted values", async (t) => {
      const large = "x".repeat(200_000);
      const secret = flow(
        async ({ publish, nextRequest }) => {
          await publish("large", large);
          const request = await nextRequest<string, string>("echo");
          await request.answer(request.value + large);
          await (await nextRequest("echo")).answer("plain too");
        },
        { keys: newKeys() },
      );
      start(t, [secret]);
      const sent = await secret.submit();
      assert.equal(await sent.value("large", PATIENCE), large);
      await assert.rejects(client().value(sent.id, "large"), /is encrypted/);
      assert.equal(await client().ask(sent.id, "echo", "pin", { task: secret }), `pin${large}`);
      const stored = (await sent.record()).steps.filter(({ error }: Json) => !error);
      assert.deepEqual(new Set(stored.map((step: Json) => step.content_type)), new Set(["application/vnd.taskraft.sealed"]));
      await assert.rejects(client().ask(sent.id, "echo", "", { requestId: "keyless", task: flow(account) }), /was carried out, .* "keyless"/);
      await sent.result(PATIENCE);
    });

    test("a request with an unknown key fails the attempt, and stays unanswered", async (t) => {
      const outdated = flow(account, { keys: newKeys() });
      start(t, [outdated]);
      const sent = await outdated.submit();
      await assert.rejects(client().ask(sent.id, "add", 1, { task: flow(account, { keys: newKeys() }) }), NoAnswer);
      const { state, reason, error, steps } = await sent.record();
      assert.deepEqual([state, reason], ["DEAD", "max_attempts"]);
      assert.match(error, /CannotDecrypt/);
      assert.ok(!steps.some(({ kind }: Json) => kind === "STEP_ANSWER"));
    });

    test("values in a step are always sent, and are no progress", async (t) => {
      const failing = flow(
        async ({ step, publish, number }) => {
          await publish("status", "started");
          await step("work", async () => {
            await publish("status", `try ${number}`);
            throw new Error("no");
          });
        },
        { maxAttempts: 2, backoff: [0.001, 0.001] },
      );
      start(t, [failing]);
      const sent = await failing.submit();
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      assert.deepEqual([await sent.value("status"), await versionOf(sent, "status")], ["try 2", 4]); // each attempt publishes what follows the last step
    });
  });
}

describe("with a master", { concurrency: true }, () => {
  test("a kept handler is resumed for a value, and continues counting", async (t) => {
    let runs = 0;
    let io = false;
    const beside = flow(async ({ publish, waitSignal }) => {
      runs++;
      await publish("n", 1);
      await Promise.all([waitSignal("end"), until(() => io, "the I/O").then(() => publish("n", 2))]);
      await publish("n", 3);
    });
    serve(t, [beside]);
    const sent = await park(beside);
    io = true;
    const seen: unknown[] = [];
    for await (const n of sent.watchValue("n", PATIENCE)) {
      seen.push(n);
      await (n === 2 && sent.signal("end"));
    }
    assert.deepEqual([seen.slice(-2), runs], [[2, 3], 1]);
  });

  test("publishing decides a race as the replay does, which skips it", async (t) => {
    const winners: string[] = [];
    const racing = flow(async ({ publish, waitSignal }) => {
      await waitSignal("start");
      winners.push(await Promise.race([publish("status", "racing").then(() => waitSignal("a")), waitSignal("b")]));
      await waitSignal("end");
    });
    serve(t, [racing], { maxKept: 0 });
    const sent = await park(racing);
    for (const name of ["a", "b", "start"]) {
      await sent.signal(name, name);
    }
    await until(async () => (await sent.parkedFor())?.name === "end", "the last wait");
    await sent.signal("end");
    await sent.result(PATIENCE);
    assert.deepEqual(winners, ["a", "a"]);
  });

  test("a rejected request does not end the wait, which still times out", async (t) => {
    const waiting = flow(({ nextRequest }) => nextRequest("add", { input: NUMBER, timeout: 0.05 }).catch((e) => e instanceof NotInTime));
    const sent = await waiting.submit();
    const rejected = assert.rejects(sent.ask("add", "five"), RequestRejected);
    await until(async () => (await sent.record()).steps, "the request");
    serve(t, [waiting]);
    await rejected;
    assert.equal(await sent.result(PATIENCE), true);
  });

  test("threads and processes publish and answer", async (t) => {
    serve(t, [inThread, inProcess]);
    for (const isolated of [inThread, inProcess]) {
      const sent = await isolated.submit({ act: "requests" });
      assert.deepEqual([await sent.ask("double", 4), await sent.value("status"), await sent.value("progress")], [8, "open", 50]);
    }
  });

  test("a request whose response is lost is delivered once", async (t) => {
    const adding = flow(account);
    serve(t, [adding]);
    const { id } = await adding.submit();
    const proxy = await lossy(`127.0.0.1:${MASTER + 2}`, new Set());
    t.after(() => proxy.close());
    const through = new Client({ masters: [proxy.address] });
    assert.deepEqual([await through.ask(id, "add", 5), await through.ask(id, "add", 1)], [5, 6]);
  });

  test("too many names fail the task", async (t) => {
    const many = flow(({ publish }) => Promise.all(Array.from({ length: 1001 }, (_, i) => publish(`v${i}`, i))));
    serve(t, [many]);
    await assert.rejects(many.run(undefined, PATIENCE), /1,000 names/);
  });

  test("a replay test names only new values", async (t) => {
    const adding = flow(account);
    serve(t, [adding]);
    const sent = await adding.submit();
    await sent.ask("add", 5);
    await until(async () => (await sent.value("total")) === 5, "the value");
    assert.deepEqual((await replay(adding, sent.id)).wouldPublish, []);
    const more = task(adding.kind, (_: undefined, attempt) => attempt.publish("owner", "ada").then(() => account(attempt)));
    assert.deepEqual((await replay(more, sent.id)).wouldPublish, ["owner"]);
  });

  test("a replaced large value is read again, and a silent master ends in a timeout", async (t) => {
    const values = [{ result_blob: "00-1", index: 1 }, { result: btoa("2"), index: 2 }];
    const mock = await Mock.open(async (_, { path }) => {
      if (path.includes(":value?name=v")) {
        return [200, { id: "7", value: values.shift() }];
      }
      if (path.includes(":value")) {
        await setTimeout(60_000, null, { ref: false });
      }
      return path.endsWith(":ask") ? [200, { id: "7" }] : [404, { reason: "BLOB_GONE" }];
    });
    t.after(() => mock.close());
    const through = new Client({ masters: [mock.address] });
    assert.equal(await through.value(7, "v"), 2);
    await assert.rejects(through.ask({ uniqueKey: "k", kind: "plain" }, "q", 1, { timeout: 0.2 }), (e) => e instanceof AskTimeout && e.id === 7);
  });

  test("a large value or answer that is gone is named", async (t) => {
    const value = { name: "map", result_blob: "00-1", index: 1 };
    const answer = { name: "book", result_blob: "00-1", request_id: "r" };
    const mock = await Mock.open((_, { path }) => (path.includes("/blobs/") ? [404, { reason: "BLOB_GONE" }] : [200, { id: "7", value, answer }]));
    t.after(() => mock.close());
    const sent = new Client({ masters: [mock.address] }).task(7, flow(account));
    await assert.rejects(sent.value("map"), { reason: "BLOB_GONE", message: /the value "map" of task 7 is gone/ });
    await assert.rejects(sent.ask("book"), { reason: "BLOB_GONE", message: /the request "book" was carried out, but the answer of task 7 is gone/ });
  });
});
