/** Everyday situations in which a workflow with no options has to lose neither money, state nor events. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";

import { type Attempt, client, NoAnswer, Permanent, type Task, task, TaskCancelled, TaskDead } from "taskraft";
import { inline } from "taskraft/testing";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

/** Only the delays between attempts differ from the defaults. */
const QUICK = { maxAttempts: 3, backoff: [0.001, 0.001] } as const;

/** Starts the tasks, and returns the worker's log. */
type Start = (t: TestContext, tasks: Task<any, unknown>[]) => string[];

const served: Start = (t, tasks) => serve(t, tasks, { maxKept: 0 }).lines;
const inlined: Start = (t, tasks) => {
  t.after(inline(tasks).close);
  return [];
};

for (const [mode, start] of Object.entries({ served, inlined })) {
  describe(mode, () => {
    test("the card is not charged after the invoice", async (t) => {
      const paid: string[] = [];
      const charge = (): unknown => (paid.length === 0 ? Promise.reject(new Error("the bank is down")) : paid.push("card"));
      const order = flow(async ({ step, sleep }) => {
        await step("charge", charge).catch(() => step("invoice", () => paid.push("invoice")));
        await sleep("shipment", 0);
      }, QUICK);
      start(t, [order]);
      await assert.rejects(order.run(undefined, PATIENCE), /Catch the error inside the step/);
      assert.deepEqual(paid, []);
    });

    test("a cancelled order is refunded", async (t) => {
      const effects: string[] = [];
      const order = flow(({ saga, step, waitSignal }) =>
        saga(async (onFailure) => {
          await step("charge", () => effects.push("charge"));
          onFailure("refund", () => effects.push("refund"));
          await waitSignal("approve");
        }),
      );
      start(t, [order]);
      const sent = await order.submit();
      await until(async () => (await sent.parkedFor())?.name === "approve", "the wait");
      await sent.cancel();
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(effects, ["charge", "refund"]);
    });

    for (const uniqueUntil of [undefined, "terminal"] as const) {
      test(`an account ${uniqueUntil ? "starts again if its key is released" : "does not start again"} after an outage`, async (t) => {
        let isDown = false;
        const handle = async ({ nextRequest, step }: Attempt): Promise<void> => {
          let balance = 0;
          for (let n = 0; n < 100; n++) {
            const { value, answer } = await nextRequest<number>("deposit");
            await step(`book ${n}`, () => assert.ok(!isDown, "the ledger is down"));
            balance += value;
            await answer(balance);
          }
        };
        const account = flow(handle, { ...QUICK, uniqueKey: "ada", ...(uniqueUntil && { uniqueUntil }) });
        start(t, [account]);
        const deposit = (amount: number): Promise<number> => account.askWithStart(undefined, "deposit", amount, PATIENCE);
        assert.equal(await deposit(100), 100);
        isDown = true;
        await assert.rejects(deposit(5), NoAnswer);
        isDown = false;
        if (uniqueUntil) {
          assert.equal(await deposit(7), 7);
        } else {
          await assert.rejects(deposit(7), { reason: "UNIQUE_KEY_TAKEN" });
        }
      });
    }

    test("an event during the digest is mailed by a successor", async (t) => {
      const mailed: string[][] = [];
      const digest: Task<undefined, void> = flow(async ({ waitSignal, step }) => {
        const events: string[] = [];
        for (let event; (event = await waitSignal<string>("event", { timeout: 0.05 }).catch(() => undefined)); ) {
          events.push(event);
        }
        await step("send", async () => {
          if (mailed.push(events) === 1) {
            await digest.signalWithStart(undefined, "event", "second");
          }
        });
      }, { uniqueKey: "ada" });
      start(t, [digest]);
      const first = await digest.signalWithStart(undefined, "event", "first");
      await first.result(PATIENCE);
      await client().task((await first.get()).successor).result(PATIENCE);
      assert.deepEqual(mailed, [["first"], ["second"]]);
    });

    test("a chain of successors ends, and only a lost signal causes a warning", async (t) => {
      const got: unknown[] = [];
      const once: Task<undefined, void> = flow(async ({ task: id, waitSignal, step, sleep }) => {
        const event = await waitSignal("event");
        await step("handle", async () => {
          if (got.push(event) === 1) {
            await once.signalWithStart(undefined, "event", 2);
            await once.signalWithStart(undefined, "unknown", 3);
            await client().signal(id, "plain");
          }
        });
        await sleep("replay", 0);
      }, { uniqueKey: "ada" });
      const deaf = flow(() => undefined, { uniqueKey: "ada" });
      const lines = start(t, [once, deaf]);
      const unheard = await deaf.signalWithStart(undefined, "event", 1);
      await unheard.result(PATIENCE);
      assert.equal((await unheard.get()).successor, 0);
      const first = await once.signalWithStart(undefined, "event", 1);
      await first.result(PATIENCE);
      await client().task((await first.get()).successor).result(PATIENCE);
      assert.deepEqual(got, [1, 2]);
      if (mode === "served") {
        const namedBy = (id: number): unknown => lines.find((line) => line.startsWith(`task ${id}: the handler has returned`))?.match(/\[.*\]/)?.[0];
        assert.deepEqual([namedBy(unheard.id), namedBy(first.id)], ['["event"]', '["plain"]']);
      }
    });
  });
}

test("a corrected order does not ship to the old address unless the retry keeps the steps", async (t) => {
  const shipped: string[] = [];
  let isCorrected = false;
  const order = task("corrected", { queue: "corrected" }, async (address: string, { step }) => {
    const label = await step("label", () => address.toUpperCase());
    await step("ship", () => (isCorrected ? shipped.push(label) : Promise.reject(new Permanent("the carrier does not know this address"))));
  });
  served(t, [order]);
  const payload = order.call("New Street");
  for (const options of [{ keepSteps: false }, { fromStep: "label" }, { keepSteps: true }]) {
    isCorrected = false;
    const sent = await order.submit("Old Street");
    await assert.rejects(sent.result(PATIENCE), TaskDead);
    isCorrected = true;
    await assert.rejects(sent.retry({ payload }), { reason: "STEPS_RECORDED" });
    await sent.retry({ payload, ...options });
    await sent.result(PATIENCE);
  }
  assert.deepEqual(shipped, ["NEW STREET", "NEW STREET", "OLD STREET"]);
});

const retries: Record<string, (id: number, kind: string, options: { dependents?: boolean }) => Promise<unknown>> = {
  retry: (id, _, options) => client().task(id).retry(options),
  "tasks.retry": (_, kind, options) => client().tasks.retry(`kind=${kind}`, options),
  "dead.retry": (_, kind, options) => client().dead.retry({ kind }, options),
};

for (const [method, retry] of Object.entries(retries)) {
  for (const options of [{}, { dependents: false }]) {
    test(`${method}(${JSON.stringify(options)}) decides whether the next task runs`, async (t) => {
      let isRepaired = false;
      const load = flow(() => assert.ok(isRepaired, "the source is down"));
      const report = flow(() => "report");
      served(t, [load, report]);
      const [first, second] = await client().submitMany([load.call(), report.using({ afterItems: [0] }).call()]);
      await assert.rejects(second!.result(PATIENCE), TaskCancelled);
      isRepaired = true;
      await retry(first!.id, load.kind, options);
      await until(async () => (await first!.get()).state === "SUCCEEDED", "the retry");
      const outcome = await second!.result(PATIENCE).catch((e: Error) => e.name);
      assert.equal(outcome, "dependents" in options ? "TaskCancelled" : "report");
    });
  }
}
