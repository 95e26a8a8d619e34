/** The life of a workflow's handler: kept alive, replayed, changed and finished. */

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, client, Permanent, signal, Snooze, type StepFailed, type Task, task, TaskCancelled } from "taskraft";
import { inline } from "taskraft/testing";
import { TIMES } from "../dist/workflow/times.js";
import { eagerLimiter, flow, handMade, newKeys, outputOf, PATIENCE, serve, useMaster } from "./flows.js";
import { echo, limiter } from "./generated.js";
import { loop } from "./looping.js";
import { until } from "./mocks.js";

useMaster();

/** Runs a test with a worker that has one slot, and in inline mode. */
function both(name: string, body: (start: (...tasks: Task<any, unknown>[]) => void) => Promise<void>): void {
  test(name, (t) => body((...tasks) => serve(t, tasks, { slots: 1 })));
  test(`${name}, inline`, (t) => body((...tasks) => t.after(inline([...tasks, echo]).close)));
}

function run(t: TestContext, handler: (attempt: Attempt) => unknown, maxKept = 1000): Promise<unknown> {
  const one = flow(handler);
  serve(t, [one], { maxKept });
  return one.run(undefined, PATIENCE);
}

test("a long workflow is kept alive without a slot", async (t) => {
  const looping = flow(loop);
  const events: string[] = [];
  const note = (word: string) => (event: { attempt: Attempt }) => event.attempt.kind === looping.kind && events.push(word);
  serve(t, [looping], { slots: 1, on: { started: note("("), suspended: note(")"), completed: note(".") } });
  assert.ok((await looping.run(undefined, PATIENCE)) > 1);
  assert.match(events.join(""), /^(\(\)){30,}\(\.$/);
});

test("with maxKept 0 every wait is replayed, and I/O beside a wait is awaited", async (t) => {
  const late = flow(async (attempt) => {
    await setTimeout(1);
    const asking = setTimeout(20).then(() => attempt.step("ask", () => signal(attempt.task, "answer")));
    await Promise.all([asking, attempt.waitSignal("answer")]);
    return loop(attempt);
  });
  serve(t, [late], { maxKept: 0 });
  assert.equal(await late.run(undefined, PATIENCE), 1);
});

both("children behind a limiter get the parent's slot", async (start) => {
  const limited = flow(({ callTask }) => {
    const limit = limiter();
    return Promise.all([..."abcdefgh"].map((name) => limit(() => callTask(name, echo.call(name)))));
  });
  start(limited);
  assert.equal((await limited.run(undefined, PATIENCE)).join(""), "abcdefgh");
});

both("I/O and a step win against a long sleep", async (start) => {
  const racing = flow(({ sleep, step }) => Promise.race([sleep("limit", "1h"), setTimeout(30).then(() => step("work", () => "done"))]));
  start(racing);
  assert.equal(await racing.run(undefined, PATIENCE), "done");
});

test("a kept handler can write and return while its task is suspended", async (t) => {
  let suspended = false;
  const impatient = flow(({ waitSignal, write }) => Promise.race([waitSignal("never"), until(() => suspended, "the suspension").then(() => write("meanwhile"))]));
  serve(t, [impatient], { on: { suspended: () => (suspended = true) } });
  const sent = await impatient.submit();
  await sent.result(PATIENCE);
  assert.equal(await outputOf(sent), "meanwhile");
});

test("another worker replays an encrypted task whose handler was kept", async (t) => {
  let charges = 0;
  const handler = async ({ sleep, step, waitSignal }: Attempt): Promise<number> => {
    const paid = await step("pay", () => step("charge", () => ++charges));
    await handMade(sleep("nap", 0));
    return paid + (await handMade(waitSignal<number>("go")));
  };
  const sealed = flow(handler, { keys: newKeys() });
  const first = serve(t, [sealed]);
  const sent = await sealed.submit();
  await until(async () => (await sent.parkedFor())?.name === "go", "the wait");
  await first.stop();
  serve(t, [sealed]);
  await sent.signal("go", 1);
  assert.deepEqual([await sent.result(PATIENCE), charges], [2, 1]);
});

test("a replay does not wait for a generator or a hand-made promise", async (t) => {
  await run(t, async ({ number, step }) => {
    async function* stream(): AsyncGenerator<number> {
      for (let i = 0; i < 10; i++) {
        yield handMade(step(`token ${i}`, () => number));
      }
    }
    for await (const attempt of stream()) {
      assert.equal(attempt, 1);
    }
    if (number === 1) {
      throw new Snooze(0);
    }
  });
});

for (const first of ["step", "signal"]) {
  test(`I/O before a ${first} does not change the winner in a replay`, async (t) => {
    await run(t, async ({ number, sleep, step, task: id, waitSignal }) => {
      const ask = (): Promise<unknown> => (first === "step" ? step("a", () => "a") : waitSignal("a"));
      const other = sleep("one", 0).then(() => step("send", () => signal(id, "a", "a"))).then(() => sleep("two", 0));
      assert.equal(await Promise.race([number === 1 ? ask() : setTimeout(30).then(ask), other]), "a");
      await other;
      if ((await step("end", () => number)) === number) {
        throw new Snooze(0);
      }
    });
  });
}

test("of the branches that a handler leaves behind, only steps settle", async (t) => {
  let finished = false;
  let cleanedUp = false;
  const continued: string[] = [];
  const end = (): Promise<void> => until(() => finished, "the task has finished");
  await run(t, async ({ saga, sleep, step, waitSignal }) => {
    const leave = async (name: string, wait: Promise<unknown>): Promise<unknown> => wait.finally(() => continued.push(name));
    void leave("sleep", sleep("day", "24h"));
    void leave("signal", waitSignal("never"));
    void saga(() => Promise.reject(new Permanent("unnoticed")));
    void step("first", () => 0).then(() => step("second", () => Promise.reject(new Permanent("unnoticed"))));
    await sleep("nap", 0);
    await new Promise<void>((begun) => {
      void leave("step", step("slow", () => (begun(), end().then(() => step("inner", () => 0)).finally(() => (cleanedUp = true)))));
    });
    void leave("later", end().then(() => sleep("later", 1)));
  });
  finished = true;
  await until(() => cleanedUp, "the running step has cleaned up");
  await until(() => continued.length > 0, "the step has settled");
  await setTimeout(50);
  assert.deepEqual(continued, ["step"]);
});

test("a signal ends a race between steps, whatever the worker ran before", async (t) => {
  const campaign = task("campaign", { queue: "campaign" }, async (mails: boolean, attempt) => {
    await setTimeout(1);
    const send = async (): Promise<string> => {
      await attempt.step("first", () => signal(attempt.task, "stop", "stopped").then(() => setTimeout(1050)));
      return attempt.step("second", () => "sent");
    };
    return mails && Promise.race([send(), attempt.waitSignal<"stopped" | number>("stop")]);
  });
  serve(t, [campaign]);
  assert.deepEqual([await campaign.run(false), await campaign.run(true)], [false, "stopped"]);
});

for (const [was, is] of [["step", "child task"], ["child task", "step"]] as const) {
  const charge = (how: string, a: Attempt): Promise<string> => (how === "step" ? a.step("charge", () => how) : a.callTask("charge", echo.call(how)));

  test(`a ${was} that has become a ${is} fails the task`, async (t) => {
    const { stall } = TIMES;
    TIMES.stall = 0.02;
    t.after(() => (TIMES.stall = stall));
    const moved = run(t, (a) => charge(a.number === 1 ? was : is, a).then(() => a.number === 1 && Promise.reject(new Snooze(0)), () => "caught"), 0);
    await assert.rejects(moved, new RegExp(`"charge" is recorded as a ${was}, but the handler now uses it for a ${is}`));
  });

  test(`a ${was} and a ${is} can share a name`, async (t) => {
    assert.deepEqual(await run(t, async (a) => [await charge(was, a), await a.sleep("nap", 0), await charge(is, a)], 0), [was, null, is]);
  });
}

both("a signal at the last moment is received, and a later one starts a new task", async (start) => {
  const chat = flow(async ({ mayFinish, task: id, waitSignal }) => {
    const got: string[] = [];
    while (!(await mayFinish("word"))) {
      got.push(await waitSignal("word"));
    }
    if (got.length === 1) {
      const same = await chat.signalWithStart(undefined, "word", "late");
      assert.deepEqual([same.id, same.existing], [id, true]);
    }
    return got;
  }, { uniqueKey: "chat" }) as Task<undefined, string[]>;
  start(chat);
  for (const word of ["hello", "again"]) {
    const sent = await chat.signalWithStart(undefined, "word", word);
    assert.deepEqual([sent.existing, await sent.result(PATIENCE)], [false, [word, "late"]]);
  }
});

test("a signal that nobody receives is in the record, the output and the log", async (t) => {
  const deaf = flow(() => 1, { uniqueKey: "deaf" });
  const { lines } = serve(t, [deaf]);
  const sent = await deaf.signalWithStart(undefined, "word");
  await sent.result(PATIENCE);
  assert.ok((await sent.get()).steps[0]!.unreceived);
  [lines.join(), await outputOf(sent)].forEach((text) => assert.match(text, /without receiving the signals \["word"\]/));
});

both("the attempt knows its failures, and whether it is the last", async (start) => {
  const seen: string[] = [];
  const handler = async (attempt: Attempt): Promise<void> => {
    await attempt.sleep("nap", 0);
    await (seen.length === 1 && attempt.step("progress", () => 0));
    seen.push(`${attempt.labels.tenant} ${attempt.failures}/${attempt.maxAttempts} ${attempt.isLast}`);
    throw new Error("again");
  };
  const failing = flow(handler, { maxAttempts: 2, backoff: [0.01, 0.01], labels: { tenant: "a" } });
  start(failing);
  await assert.rejects(failing.run(undefined, PATIENCE), /again/);
  assert.deepEqual(seen, ["a 0/2 false", "a 0/2 false", "a 1/2 true"]);
});

test("a failed try reaches the log, the listeners and the history", async (t) => {
  class Declined extends Error {}
  const thrown = [new Declined("no funds"), { code: 402 }];
  const heard: unknown[] = [];
  const paying = flow(({ step }) => {
    const card = (i: number): Promise<string> => step(`card ${i}`, () => Promise.reject(thrown[i]), { maxAttempts: 1 }).catch((e: StepFailed) => e.error);
    return step("pay", async () => [await card(0), await card(1)]);
  });
  const { lines } = serve(t, [paying], { on: { stepFailed: ({ error }) => heard.push(error) } });
  await client().queues.update(paying.kind, { keepSteps: true });
  const sent = await paying.submit();
  assert.deepEqual([await sent.result(PATIENCE), heard], [["Error: no funds", "{ code: 402 }"], thrown]);
  const { steps } = await sent.record();
  assert.match(steps[0].error, /^Error: no funds\n\nStack trace:\nDeclined: no funds\s+at .*handlers.test/);
  assert.ok(steps.at(-1).result);
  assert.match(lines.join(), /step "card 0": Declined: no funds\s+at /);
});

both("a child compensates when its parent fails", async (start) => {
  let refunded = false;
  const child = flow(({ saga, step, waitSignal }) =>
    saga(async (onFailure) => {
      await step("charge", () => signal({ uniqueKey: "parent" }, "charged"));
      onFailure("refund", () => (refunded = true));
      await Promise.race([waitSignal("shipped"), waitSignal("undo").then(() => Promise.reject(new Permanent("undone")))]);
    }),
  );
  const parent = flow(({ callTask, waitSignal }) =>
    Promise.all([callTask("pay", child.call(), { cancelSignal: "undo" }), waitSignal("charged").then(() => Promise.reject(new Permanent("sold out")))]),
  );
  start(parent, child);
  await assert.rejects(parent.using({ uniqueKey: "parent" }).run(undefined, PATIENCE), /sold out/);
  await until(() => refunded, "the refund");
});

test("a batch takes different tasks", async (t) => {
  const one = flow(() => 1);
  serve(t, [one]);
  const tasks = [...(await client().batch([one.call(), echo.call("a")])).tasks, ...(await client().submitMany([one.call(), echo.call("a")]))];
  const results: (number | string)[] = await Promise.all(tasks.map((sent) => sent.result(PATIENCE)));
  assert.deepEqual(results, [1, "a", 1, "a"]);
});

for (const caught of [false, true]) {
  test(`a replay does not wait after ${caught ? "a caught" : "an uncaught"} failure behind a limiter`, async (t) => {
    const handler = async ({ number, step }: Attempt): Promise<unknown> => {
      const limit = eagerLimiter();
      const items = [0, 1, 2].map((i) => limit(() => step(`api ${i}`, () => (number + i === 1 ? Promise.reject(new Error("503")) : number))));
      await (caught && Promise.allSettled(items));
      const numbers = await Promise.all(items);
      return number === 2 ? Promise.reject(new Snooze(0)) : numbers;
    };
    const limited = flow(handler, { maxAttempts: 2, backoff: [0.01, 0.01] });
    serve(t, [limited]);
    const sent = await limited.submit();
    assert.deepEqual(await sent.result({ timeout: 9 }), [2, 2, 2]);
  });
}

test("a step that a replay has held back does not start after a cancellation", async (t) => {
  let held: Promise<unknown> | undefined;
  const cancelled = flow(async ({ number, signal: stop, step }) => {
    if (number === 1) {
      await step("first", () => 0);
      throw new Snooze(0);
    }
    held = step("second", () => "started").catch((e) => e.why);
    await new Promise((resolve) => stop.addEventListener("abort", resolve));
    await Promise.all([step("first", () => 0), held]);
  });
  serve(t, [cancelled]);
  const sent = await cancelled.submit();
  await until(() => held !== undefined, "the replay");
  await sent.cancel();
  assert.equal(await held, "cancelled");
});

test("a shared limiter gets its permit back after a backoff, and from steps that are left behind", async (t) => {
  const limit = eagerLimiter();
  await run(t, async ({ sleep, step }) => {
    let tries = 0;
    await sleep("nap", 0);
    await limit(() => step("flaky", () => assert.ok(tries++), { backoff: { base: 0.01 } }));
    await Promise.any([0, 1, 2, 3].map((i) => limit(() => step(`api ${i}`, () => setTimeout(5)))));
  });
  let free = false;
  void limit(async () => (free = true));
  await until(() => free, "the permit");
});

test("a retry loop that is left behind stops", async (t) => {
  let rejections = 0;
  await run(t, ({ step }) => {
    const retry = (): void => void step("poll", () => setTimeout(20)).catch(() => (rejections++, retry()));
    retry();
  });
  await until(() => rejections > 100, "the last rejection");
  await setTimeout(30);
  assert.equal(rejections, 101);
});

const nestings: Record<string, (waits: Promise<string>[]) => Promise<unknown>> = {
  race: (waits) => Promise.race(waits),
  all: (waits) => Promise.all(waits),
  chain: (waits) => Promise.any([Promise.race(waits).then(String)]).finally(() => 0),
  callback: ([first]) => first!.then((word) => word),
};
for (const [name, nest] of Object.entries(nestings)) {
  both(`a nested ${name} that loses a race takes no signal until it is awaited again`, async (start) => {
    const nested = flow(async ({ sleep, step, task: id, waitSignal }) => {
      const loser = nest([waitSignal("m"), waitSignal("n")]);
      await Promise.race([loser, sleep("nap", 0)]);
      await step("first", () => signal(id, "m", "a"));
      const first = await waitSignal("m", { timeout: 5 });
      await step("second", () => signal(id, "m", "b").then(() => signal(id, "n", "c")));
      return `${first},${String(await loser)}`;
    });
    start(nested);
    assert.equal(await nested.run(undefined, PATIENCE), name === "all" ? "a,b,c" : "a,b");
  });
}

test("TaskCancelled names the reason, not the error of an earlier attempt", () => {
  assert.equal(new TaskCancelled({ id: 1, state: "CANCELLED", error: "503", reason: "obsolete" }).message, "task 1 is CANCELLED: obsolete");
});
