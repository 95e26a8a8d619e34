/** Replays after a manual retry, which drops steps and keeps the waits that followed them. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Permanent, Snooze, type Submitted, task, TaskDead } from "taskraft";
import { TIMES } from "../dist/workflow/times.js";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

// No timer comes to a test's rescue: a replay that waits for a gap never continues.
TIMES.stall = 3600;
const OPTIONS = { timeout: "2h" } as const;

/** Submits a handler to a new worker. */
function start(t: TestContext, handler: (attempt: Attempt) => unknown): Promise<Submitted<unknown>> {
  const one = flow(handler, OPTIONS);
  serve(t, [one]);
  return one.submit();
}

/** Sends signals, each when the task waits for it. An early signal would leave no wait in the history. */
async function feed(sent: Submitted<unknown>, name: string, values: number[]): Promise<void> {
  for (const value of values) {
    await until(async () => (await sent.get()).waits.some((wait) => wait.name === name), "the wait");
    await sent.signal(name, value);
  }
}

const receivers: Record<string, (attempt: Attempt) => Promise<number>> = {
  signal: ({ waitSignal }) => waitSignal<number>("seat"),
  async request({ nextRequest }) {
    const { value, answer } = await nextRequest<number, number>("seat");
    await answer(value);
    return value;
  },
};

const afterFailure: Record<string, { wait: (attempt: Attempt) => Promise<unknown>; signals: number[] }> = {
  sleep: { wait: ({ sleep }) => sleep("pause", 0), signals: [] },
  signal: { wait: ({ waitSignal }) => waitSignal("seen"), signals: [1] },
};

describe("a retried workflow", { concurrency: true }, () => {
  for (const [kind, receive] of Object.entries(receivers)) {
    test(`redoes a step of a ${kind} loop, and is replayed again`, async (t) => {
      let broken = true;
      const sent = await start(t, async (attempt) => {
        const booked: string[] = [];
        for (let n = 1; n <= 3; n++) {
          const seat = await receive(attempt);
          booked.push(await attempt.step(`book ${n}`, () => `${seat} ${broken ? "old" : "new"}`));
        }
        if (broken) {
          throw new Permanent("broken");
        }
        if (attempt.number === 1) {
          throw new Snooze(0);
        }
        return booked;
      });
      await feed(sent, "seat", [1, 2, 3]);
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      broken = false;
      await sent.retry({ fromStep: "book 2" });
      assert.deepEqual(await sent.result(PATIENCE), ["1 old", "2 new", "3 new"]);
    });
  }

  test("redoes a step after a restart, and is replayed again", async (t) => {
    let broken = true;
    const rounds = task("rounds", { queue: "rounds", ...OPTIONS }, async (restarted: boolean, { number, restart, step, waitSignal }): Promise<unknown> => {
      if (!restarted) {
        return restart(true);
      }
      await step("prepare", () => undefined);
      const seat = await waitSignal("seat");
      if (broken) {
        throw new Permanent("broken");
      }
      if (number === 1) {
        throw new Snooze(0);
      }
      return seat;
    });
    serve(t, [rounds]);
    const sent = await rounds.submit(false);
    await feed(sent, "seat", [1]);
    await assert.rejects(sent.result(PATIENCE), TaskDead);
    broken = false;
    await sent.retry({ fromStep: "prepare" });
    assert.equal(await sent.result(PATIENCE), 1);
  });

  for (const [kind, { wait, signals }] of Object.entries(afterFailure)) {
    test(`passes the ${kind} that followed a dropped failure, in each replay`, async (t) => {
      let broken = true;
      const sent = await start(t, async (attempt) => {
        let charged: string;
        try {
          charged = await attempt.step("charge", () => (broken ? Promise.reject(new Error("declined")) : "charged"), { maxAttempts: 1 });
        } catch (e) {
          await wait(attempt);
          throw e;
        }
        if (attempt.number === 1) {
          throw new Snooze(0);
        }
        return charged;
      });
      await feed(sent, "seen", signals);
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      broken = false;
      await sent.retry();
      assert.equal(await sent.result(PATIENCE), "charged");
    });
  }

  test("keeps the winner of a race that I/O delays", async (t) => {
    let broken = true;
    const sent = await start(t, async ({ step, waitSignal }) => {
      const first = broken ? waitSignal("first") : setTimeout(30).then(() => waitSignal("first"));
      const second = waitSignal("second");
      const winner = await Promise.race([first, second]);
      await second;
      await step("end", () => undefined);
      if (broken) {
        throw new Permanent("broken");
      }
      return winner;
    });
    await feed(sent, "first", [1]);
    await feed(sent, "second", [2]);
    await assert.rejects(sent.result(PATIENCE), TaskDead);
    broken = false;
    await sent.retry({ fromStep: "end" });
    assert.equal(await sent.result(PATIENCE), 1);
  });
});
