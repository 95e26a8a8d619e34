/** An open saga compensates when its task is cancelled, when it loses a race, and when its handler ends without it. */

import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, Client, client, NoAnswer, Permanent, type Submitted, type Task, task, TaskCancelled, TaskDead, type Wait } from "taskraft";
import { inline, replay } from "taskraft/testing";
import { HUNG } from "../dist/worker/watchdog.js";
import { flow, newKeys, PATIENCE, serve, useMaster } from "./flows.js";
import { inProcess, inThread } from "./heavy.js";
import { until, withoutStreams } from "./mocks.js";
import { MASTER } from "./places.js";

useMaster();

const RETRIED = { maxAttempts: 3, backoff: [0.001, 0.001] } as const;

/** The effects of one test's workflows. */
class Shop {
  readonly effects: string[] = [];

  step({ step }: Attempt, name: string): Promise<number> {
    return step(name, () => this.effects.push(name));
  }

  /** Starts a saga that has an effect, adds its compensation, and continues with `rest`. */
  saga<Result>(attempt: Attempt, name: string, rest: () => Result | Promise<Result>): Wait<Result> {
    return attempt.saga(async (onFailure) => {
      await this.step(attempt, name);
      onFailure(`undo ${name}`, () => this.effects.push(`undo ${name}`));
      return rest();
    });
  }

  readonly order = (attempt: Attempt): Wait<unknown> => this.saga(attempt, "charge", () => attempt.waitSignal("approve"));
}

async function waitsFor(sent: Submitted<unknown>, name: string): Promise<void> {
  const isWaiting = async (): Promise<boolean> => {
    const { state, waits } = await sent.get();
    return state === "SCHEDULED" && waits.some((wait) => wait.name === name);
  };
  await until(isWaiting, `the wait for ${name}`);
}

async function cancel(sent: Submitted<unknown>): Promise<void> {
  assert.ok(await sent.cancel("no longer wanted"));
  await assert.rejects(sent.result(PATIENCE), (e) => e instanceof TaskCancelled && e.reason === "no longer wanted");
}

type Handler = (attempt: Attempt, shop: Shop) => Promise<unknown>;

/** Handlers that are cancelled while they wait for "approve", with their effects. */
const cancelled: Record<string, [Handler, string[]]> = {
  "an open saga": [(a, shop) => shop.order(a), ["charge", "undo charge"]],
  "nested sagas, innermost first": [(a, shop) => shop.saga(a, "reserve", () => shop.order(a)), ["reserve", "charge", "undo charge", "undo reserve"]],
  "sagas in two branches": [
    (a, shop) => Promise.all([shop.saga(a, "reserve", () => a.sleep("hold", "1h").then(() => a.waitSignal("late"))), a.step("first", () => 0).then(() => shop.order(a))]),
    ["reserve", "charge", "undo charge", "undo reserve"],
  ],
  "only the second of two sagas in a row": [(a, shop) => shop.saga(a, "reserve", () => 0).then(() => shop.order(a)), ["reserve", "charge", "undo charge"]],
  "a saga after one that has failed": [
    (a, shop) => shop.saga(a, "reserve", () => Promise.reject(new Permanent("sold out"))).catch(() => shop.order(a)),
    ["reserve", "undo reserve", "charge", "undo charge"],
  ],
  "nothing after the saga has completed": [(a, shop) => shop.saga(a, "charge", () => 0).then(() => a.waitSignal("approve")), ["charge"]],
  "without the handler's own cleanup": [(a, shop) => shop.order(a).finally(() => shop.step(a, "cleanup")), ["charge", "undo charge"]],
  "what is added after ordinary I/O": [
    (a, shop) =>
      a.saga(async (onFailure) => {
        const charge = async (): Promise<void> => {
          await shop.step(a, "charge");
          await setTimeout(30);
          onFailure("undo charge", () => shop.effects.push("undo charge"));
        };
        await Promise.all([charge(), a.waitSignal("approve")]);
      }),
    ["charge", "undo charge"],
  ],
  "although the wait skips a signal": [
    async (a, shop) => {
      const never = { "~standard": { version: 1, vendor: "test", validate: () => ({ issues: [{ message: "no" }] }) } } as const;
      await a.step("send", () => client().signal(a.task, "approve", 1, { requestId: "first" }));
      await shop.saga(a, "charge", () => a.waitSignal("approve", { input: never }));
    },
    ["charge", "undo charge"],
  ],
};

/** Makes a handler lose a race by a signal, once its saga waits. */
const late = (attempt: Attempt): Promise<unknown> => attempt.waitSignal("late");

/** Handlers that get the signal "late" while they wait for "approve", with their effects. They end after a replay. */
const raced: Record<string, [Handler, string[]]> = {
  "before the next step": [(a, shop) => Promise.race([shop.order(a), late(a)]).then(() => shop.step(a, "invoice")), ["charge", "undo charge", "invoice"]],
  "in Promise.any, behind then": [(a, shop) => Promise.any([shop.order(a).then(String), late(a)]).then(() => shop.step(a, "invoice")), ["charge", "undo charge", "invoice"]],
  "in a group that loses": [
    (a, shop) => Promise.race([Promise.all([shop.order(a), a.waitSignal("other")]), late(a)]).then(() => shop.step(a, "invoice")),
    ["charge", "undo charge", "invoice"],
  ],
  "when it is cancelled": [
    async (a, shop) => {
      const order = shop.order(a);
      void order.finally(() => shop.effects.push("settled"));
      await late(a);
      order.cancel();
      await shop.step(a, "invoice");
    },
    ["charge", "undo charge", "invoice"],
  ],
  "inside a saga that completes": [
    (a, shop) => shop.saga(a, "reserve", () => Promise.race([shop.order(a), late(a)])).then(() => shop.step(a, "invoice")),
    ["reserve", "charge", "undo charge", "invoice"],
  ],
  "at the return, if an async function hides the race": [
    (a, shop) => Promise.race([(async () => [await shop.order(a)])(), late(a)]).then(() => shop.step(a, "invoice")),
    ["charge", "invoice", "undo charge"],
  ],
  "and says so if it is awaited again": [
    async (a, shop) => {
      const order = shop.order(a);
      await Promise.race([order, late(a)]);
      await shop.step(a, "remind");
      await assert.rejects(order, /the saga has lost a race, .* call it in an async function/);
    },
    ["charge", "undo charge", "remind"],
  ],
};

/** Returns once the running attempt knows that its task is cancelled. Call it in a saga's step. */
async function cancelSelf(attempt: Attempt): Promise<void> {
  await client().task(attempt.task).cancel();
  await until(() => (attempt as { deferral?: { until?: number } }).deferral?.until, "the cancellation");
}

/** Calls that are neither steps nor waits. */
const sideCalls: Record<string, (attempt: Attempt) => unknown> = {
  publish: (a) => a.publish("status", "charged"),
  mayFinish: (a) => a.mayFinish("approve"),
  progress: (a) => a.progress(0.5),
};

type Start = (t: TestContext, tasks: Task<any, unknown>[]) => void;

const starts: Record<string, Start> = {
  kept: (t, tasks) => void serve(t, tasks),
  replayed: (t, tasks) => void serve(t, tasks, { maxKept: 0 }),
  inlined: (t, tasks) => t.after(inline(tasks).close),
};

for (const [mode, start] of Object.entries(starts)) {
  describe(mode, () => {
    const submit = (t: TestContext, handler: (attempt: Attempt) => unknown, options = {}, ...others: Task<any, unknown>[]): Promise<Submitted<unknown>> => {
      const definition = flow(handler, options);
      start(t, [definition, ...others]);
      return definition.submit();
    };

    for (const [what, [handler, effects]] of Object.entries(cancelled)) {
      test(`a cancellation compensates ${what}`, async (t) => {
        const shop = new Shop();
        const sent = await submit(t, (attempt) => handler(attempt, shop), { keys: newKeys() });
        await waitsFor(sent, "approve");
        await cancel(sent);
        assert.deepEqual(shop.effects, effects);
      });
    }

    for (const [when, [handler, effects]] of Object.entries(raced)) {
      test(`a saga that loses a race compensates ${when}`, async (t) => {
        const shop = new Shop();
        const sent = await submit(t, (attempt) => handler(attempt, shop).then(() => attempt.waitSignal("end")));
        await waitsFor(sent, "approve");
        await sent.signal("late");
        await waitsFor(sent, "end");
        await sent.signal("end");
        await sent.result(PATIENCE);
        assert.deepEqual(shop.effects, effects);
      });
    }

    test("a block whose last step is running at the cancellation compensates, and nothing follows it", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        await attempt.saga(async (onFailure) => {
          await attempt.step("charge", async () => {
            await client().task(attempt.task).cancel();
            await until(() => (attempt as { deferral?: { until?: number } }).deferral?.until, "the cancellation");
            shop.effects.push("charge");
          });
          onFailure("refund", () => shop.effects.push("refund"));
        });
        await shop.step(attempt, "ship");
      });
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["charge", "refund"]);
    });

    test("a cancellation lets a step run its nested steps, also after the step beside it has ended", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, (attempt) =>
        attempt.saga(async (onFailure) => {
          const cancelling = Promise.withResolvers<void>();
          const pay = async (): Promise<void> => {
            await attempt.step("charge", () => cancelSelf(attempt).then(() => shop.effects.push("charge")));
            cancelling.resolve();
            await setTimeout(100);
            attempt.signal.throwIfAborted();
            await shop.step(attempt, "receipt");
            await shop.step(attempt, "mail");
          };
          await Promise.all([
            attempt.step("points", () => cancelling.promise).then(() => onFailure("undo points", () => shop.effects.push("undo points"))),
            attempt.step("pay", pay).then(() => onFailure("refund", () => shop.effects.push("refund"))),
          ]);
          await shop.step(attempt, "ship");
        }),
      );
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["charge", "receipt", "mail", "refund", "undo points"]);
    });

    for (const [name, call] of Object.entries(sideCalls)) {
      test(`a cancellation does not strike at ${name}`, async (t) => {
        const shop = new Shop();
        const sent = await submit(t, (attempt) =>
          attempt.saga(async (onFailure) => {
            await attempt.step("charge", () => cancelSelf(attempt).then(() => shop.effects.push("charge")));
            await call(attempt);
            onFailure("refund", () => shop.effects.push("refund"));
            await shop.step(attempt, "ship");
          }),
        );
        await assert.rejects(sent.result(PATIENCE), TaskCancelled);
        assert.deepEqual(shop.effects, ["charge", "refund"]);
      });

      test(`a failed saga does not stop a branch at ${name}`, async (t) => {
        const shop = new Shop();
        const sent = await submit(t, (attempt) =>
          attempt.saga(async (onFailure) => {
            const points = attempt.step("points", () => Promise.reject(new Permanent("no account")));
            const pay = async (): Promise<void> => {
              await attempt.step("charge", () => points.catch(() => setTimeout(20)).then(() => shop.effects.push("charge")));
              await call(attempt);
              onFailure("refund", () => shop.effects.push("refund"));
            };
            await Promise.all([pay(), points]);
          }),
        );
        await assert.rejects(sent.result(PATIENCE), /no account/);
        assert.deepEqual(shop.effects, ["charge", "refund"]);
      });

      test(`a saga that only ${name} follows is the last work of a cancelled task`, async (t) => {
        const shop = new Shop();
        const sent = await submit(t, async (attempt) => {
          await shop.saga(attempt, "charge", () => 0);
          await client().task(attempt.task).cancel();
          await call(attempt);
        });
        await assert.rejects(sent.result(PATIENCE), TaskCancelled);
        assert.deepEqual(shop.effects, ["charge", "undo charge"]);
      });
    }

    test("a cancellation does not strike at an answer, and the caller does not get that answer", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        const { answer } = await attempt.nextRequest("pay");
        await attempt.saga(async (onFailure) => {
          await attempt.step("charge", () => cancelSelf(attempt).then(() => shop.effects.push("charge")));
          await answer("paid");
          onFailure("refund", () => shop.effects.push("refund"));
        });
        await attempt.waitSignal("next");
      });
      await assert.rejects(sent.ask("pay", null, PATIENCE), NoAnswer);
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["charge", "refund"]);
    });

    test("a saga compensates if the cancellation overtakes the result of its task", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        await shop.saga(attempt, "charge", () => 0);
        await client().task(attempt.task).cancel();
      });
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["charge", "undo charge"]);
    });

    test("a child compensates before its parent", async (t) => {
      const shop = new Shop();
      let childId = 0;
      const child = flow((attempt) => {
        childId = attempt.task;
        return shop.order(attempt);
      });
      const sent = await submit(t, (attempt) => shop.saga(attempt, "reserve", () => attempt.callTask("pay", child.call())), {}, child);
      await until(() => childId, "the child");
      await waitsFor(client().task(childId), "approve");
      await cancel(sent);
      assert.deepEqual(shop.effects, ["reserve", "charge", "undo charge", "undo reserve"]);
    });

    test("a kill does not compensate, and the cancellation of the dead task does", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, shop.order);
      await waitsFor(sent, "approve");
      await sent.kill();
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      assert.deepEqual(shop.effects, ["charge"]);
      await cancel(sent);
      assert.deepEqual(shop.effects, ["charge", "undo charge"]);
    });

    test("a saga stays open after a retryable error", async (t) => {
      const shop = new Shop();
      const failing = (attempt: Attempt): Promise<unknown> => attempt.step("check", () => Promise.reject(new Error("down")));
      const sent = await submit(t, (attempt) => Promise.all([shop.order(attempt), shop.saga(attempt, "reserve", () => failing(attempt))]), RETRIED);
      await assert.rejects(sent.result(PATIENCE), /down/);
      assert.deepEqual(shop.effects, ["charge", "reserve"]);
      await cancel(sent);
      assert.deepEqual(shop.effects, ["charge", "reserve", "undo reserve", "undo charge"]);
    });

    test("a compensation that fails is retried, and a permanent failure makes the task dead", async (t) => {
      const shop = new Shop();
      const errors = [new Error("down"), new Permanent("no such payment")];
      const refund = (): unknown => (errors.length > 0 ? Promise.reject(errors.shift()) : shop.effects.push("refund"));
      const sent = await submit(t, (attempt) => attempt.saga((onFailure) => (onFailure("refund", refund), attempt.waitSignal("approve"))), RETRIED);
      await waitsFor(sent, "approve");
      await sent.cancel();
      await assert.rejects(sent.result(PATIENCE), (e) => e instanceof TaskDead && /compensation "refund" failed: no such payment/.test(e.error));
      await (mode === "inlined" ? sent.cancel() : sent.retry());
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["refund"]);
    });

    test("a resumed compensation finds the steps that followed a lost inner saga", async (t) => {
      const shop = new Shop();
      let failures = 1;
      const undoShipping = (): number => {
        if (failures-- > 0) {
          throw new Error("the courier is down");
        }
        return shop.effects.push("undo ship");
      };
      const handler = (attempt: Attempt): Promise<unknown> =>
        attempt.saga(async (onFailure) => {
          onFailure("undo reserve", () => shop.effects.push("undo reserve"));
          await shop.step(attempt, "reserve");
          await Promise.race([shop.saga(attempt, "charge", () => attempt.waitSignal("never")), late(attempt)]);
          await shop.step(attempt, "ship");
          onFailure("undo ship", undoShipping);
          await attempt.waitSignal("approve");
        });
      const sent = await submit(t, handler, RETRIED);
      await waitsFor(sent, "never");
      await sent.signal("late");
      await waitsFor(sent, "approve");
      await cancel(sent);
      assert.deepEqual(shop.effects, ["reserve", "charge", "undo charge", "ship", "undo ship", "undo reserve"]);
    });

    test("a replay that fails before its saga is retried", async (t) => {
      const shop = new Shop();
      let failures = 0;
      const sent = await submit(t, (attempt) => (failures-- > 0 ? Promise.reject(new Error("no configuration")) : shop.order(attempt)), RETRIED);
      await waitsFor(sent, "approve");
      failures = 1;
      await cancel(sent);
      assert.deepEqual([shop.effects, failures < 0], [["charge", "undo charge"], true]);
    });

    test("a step that finishes after its saga has lost is compensated", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        let hasLost = false;
        let isCharging = false;
        const charge = async (): Promise<void> => {
          isCharging = true;
          await until(() => hasLost, "the race");
          shop.effects.push("charge");
        };
        const paying = attempt.saga((onFailure) => attempt.step("charge", charge).then(() => onFailure("refund", () => shop.effects.push("refund"))));
        await Promise.race([paying, attempt.step("voucher", () => until(() => isCharging, "the charge"))]);
        hasLost = true;
        await shop.step(attempt, "ship");
        await attempt.sleep("replay", 0);
      });
      await sent.result(PATIENCE);
      assert.deepEqual(shop.effects, ["charge", "refund", "ship"]);
    });

    test("a lost saga without compensations leaves its signal, also in a replay", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        await Promise.race([attempt.saga(() => attempt.waitSignal("approve").then(() => shop.step(attempt, "charge"))), late(attempt)]);
        await attempt.waitSignal("next");
        const approval = await attempt.waitSignal("approve");
        await attempt.sleep("replay", 0);
        return approval;
      });
      await waitsFor(sent, "approve");
      await sent.signal("late");
      await waitsFor(sent, "next");
      await sent.signal("approve", "yes");
      await sent.signal("next");
      assert.deepEqual([await sent.result(PATIENCE), shop.effects], ["yes", []]);
    });

    test("a saga continues if it is awaited again before the handler's next effect", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        const order = shop.order(attempt);
        await Promise.race([order, late(attempt)]);
        return (await Promise.all([shop.step(attempt, "remind"), order]))[1];
      });
      await waitsFor(sent, "approve");
      await sent.signal("late");
      await until(() => shop.effects.includes("remind"), "the reminder");
      await sent.signal("approve", "yes");
      assert.deepEqual([await sent.result(PATIENCE), shop.effects], ["yes", ["charge", "remind"]]);
    });

    test("a lost saga compensates before a permanent error, and stops the task if that fails", async (t) => {
      const shop = new Shop();
      const gaveUp = flow((attempt) => Promise.race([shop.order(attempt), late(attempt)]).then(() => Promise.reject(new Permanent("too late"))));
      const stuck = flow(async (attempt) => {
        const order = attempt.saga((onFailure) => (onFailure("refund", () => Promise.reject(new Permanent("no"))), attempt.waitSignal("approve")));
        await Promise.race([order, late(attempt)]);
        await shop.step(attempt, "invoice");
      });
      start(t, [gaveUp, stuck]);
      for (const [definition, error] of [[gaveUp, /too late/], [stuck, /DEAD: compensation "refund" failed: no\n.*has lost a race/]] as const) {
        const sent = await definition.submit();
        await waitsFor(sent, "approve");
        await sent.signal("late");
        await assert.rejects(sent.result(PATIENCE), error);
      }
      assert.deepEqual(shop.effects, ["charge", "undo charge"]);
    });

    test("a saga whose error the handler swallows compensates before the task succeeds", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, (attempt) => shop.saga(attempt, "charge", () => attempt.step("ship", () => Promise.reject(new Error("down")))).catch(() => "failed"));
      assert.deepEqual([await sent.result(PATIENCE), shop.effects], ["failed", ["charge", "undo charge"]]);
    });

    for (const where of ["inside", "beside"]) {
      test(`a restart ${where} a saga compensates it first`, async (t) => {
        const shop = new Shop();
        const rounds = task(`rounds-${mode}-${where}`, { maxAttempts: 1 }, async (again: boolean, attempt): Promise<unknown> => {
          const restart = (): Promise<never> => late(attempt).then(() => attempt.restart(true));
          if (again) {
            return shop.step(attempt, "second round");
          }
          return where === "inside" ? shop.saga(attempt, "charge", restart) : Promise.all([shop.order(attempt), restart()]);
        });
        start(t, [rounds]);
        const sent = await rounds.submit(false);
        await waitsFor(sent, "late");
        await sent.signal("late");
        await sent.result(PATIENCE);
        assert.deepEqual(shop.effects, ["charge", "undo charge", "second round"]);
      });
    }

    test("a replay of a failed saga does not undo the inner saga that had completed", async (t) => {
      const shop = new Shop();
      const sent = await submit(t, async (attempt) => {
        const rest = (): Promise<never> => shop.saga(attempt, "charge", () => 0).then(() => Promise.reject(new Permanent("sold out")));
        await shop.saga(attempt, "reserve", rest).catch(() => attempt.sleep("replay", 0));
      });
      await sent.result(PATIENCE);
      assert.deepEqual(shop.effects, ["reserve", "charge", "undo reserve"]);
    });
  });
}

test("a cancelled task stops if a new step hides its saga, and compensates with the old code", async (t) => {
  const shop = new Shop();
  let hasAudit = false;
  const order = flow(async (attempt) => {
    if (hasAudit) {
      await shop.step(attempt, "audit");
    }
    await shop.order(attempt);
  });
  serve(t, [order], { maxKept: 0 });
  const sent = await order.submit();
  await waitsFor(sent, "approve");
  hasAudit = true;
  await sent.cancel();
  await assert.rejects(sent.result(PATIENCE), (e) => e instanceof TaskDead && e.error.includes('does not get to "charge"'));
  hasAudit = false;
  await sent.retry();
  await assert.rejects(sent.result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["charge", "undo charge"]);
});

/** Runs a step that has its effect, and in the first attempt lasts until a shutdown cuts it off. */
function slowCharge(attempt: Attempt, shop: Shop): Promise<unknown> {
  return attempt.step("charge", () => {
    shop.effects.push("charge");
    return setTimeout(attempt.number === 1 ? 600_000 : 0, undefined, { signal: attempt.signal });
  });
}

test("a step that was cut off after a publish runs again, and is compensated", async (t) => {
  const shop = new Shop();
  const order = flow((attempt) =>
    attempt.saga(async (onFailure) => {
      await attempt.publish("status", "charging");
      await slowCharge(attempt, shop);
      onFailure("refund", () => shop.effects.push("refund"));
      await shop.step(attempt, "ship");
    }),
  );
  const first = serve(t, [order], { drainTimeout: 0.01 });
  const sent = await order.submit();
  await until(() => shop.effects.length > 0, "the step");
  await first.stop();
  await sent.cancel();
  serve(t, [order]);
  await assert.rejects(sent.result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["charge", "charge", "refund"]);
});

/** By the step's policy and the number of its errors: the effects after the cancellation. */
const repeats: Record<string, [{ maxAttempts: number; backoff: { base: number } } | undefined, number, string[]]> = {
  "with the task": [undefined, 1, ["undo book", "undo mail", "undo charge"]],
  "with its policy": [{ maxAttempts: 3, backoff: { base: 0.01 } }, 2, ["undo book", "undo mail", "undo charge"]],
  "beyond its policy": [{ maxAttempts: 2, backoff: { base: 0.01 } }, 2, ["undo book", "undo mail", "undo charge"]],
  "with a policy that never succeeds": [{ maxAttempts: 2, backoff: { base: 0.01 } }, Infinity, []],
  "until the task dies": [undefined, Infinity, []],
};

for (const [how, [policy, errors, effects]] of Object.entries(repeats)) {
  test(`the repeat of a step that was cut off is retried ${how}`, async (t) => {
    const shop = new Shop();
    let calls = 0;
    let running = 0;
    const order = flow(
      (a) =>
        a.saga(async (onFailure) => {
          const undoable = async (name: string, step: Promise<unknown>): Promise<void> => {
            await step;
            onFailure(`undo ${name}`, () => shop.effects.push(`undo ${name}`));
          };
          const hang = (): Promise<unknown> => (running++, setTimeout(600_000, undefined, { signal: a.signal }));
          const book = (): unknown => (++calls <= errors ? Promise.reject(new Error("busy")) : 0);
          const isFirst = running === 0;
          await undoable("charge", a.step("charge", () => 0));
          await Promise.all([
            undoable("book", a.step("book", isFirst ? hang : book, policy!)),
            undoable("mail", a.step("mail", isFirst ? hang : () => 0)),
            a.sleep("hold", "1h"),
          ]);
        }),
      RETRIED,
    );
    const first = serve(t, [order], { drainTimeout: 0.01 });
    const sent = await order.submit();
    await until(() => running === 2, "the steps");
    await first.stop();
    await sent.cancel();
    serve(t, [order]);
    const isDead = (e: unknown): boolean => e instanceof TaskDead && /busy[^]*cancel it again/.test(e.error);
    await assert.rejects(sent.result(PATIENCE), effects.length > 0 ? TaskCancelled : isDead);
    assert.deepEqual(shop.effects, effects);
    if (effects.length === 0) {
      await sent.cancel();
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["undo mail", "undo charge"]);
    }
  });
}

test("a task is suspended for the backoff of a repeat that is its only branch", async (t) => {
  const shop = new Shop();
  const order = flow((a) =>
    a.saga(async (onFailure) => {
      const charge = (): unknown => {
        const call = shop.effects.push("charge");
        return call === 2 ? Promise.reject(new Error("busy")) : setTimeout(call === 1 ? 600_000 : 0, undefined, { signal: a.signal });
      };
      await a.step("charge", charge, { backoff: { base: 0.01 } });
      onFailure("refund", () => shop.effects.push("refund"));
    }),
  );
  const first = serve(t, [order], { drainTimeout: 0.01 });
  const sent = await order.submit();
  await until(() => shop.effects.length > 0, "the step");
  await first.stop();
  await sent.cancel();
  serve(t, [order]);
  await assert.rejects(sent.result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["charge", "charge", "charge", "refund"]);
});

test("a cancelled saga passes a validator, to add the compensation after it", async (t) => {
  const shop = new Shop();
  const order = flow(async (a) => {
    const request = await a.nextRequest("pay");
    await a.saga(async (onFailure) => {
      await a.step("charge", async () => void (await client().task(a.task).cancel()));
      await request.validate(() => undefined);
      onFailure("refund", () => shop.effects.push("refund"));
      await a.waitSignal("approve");
    });
  });
  serve(t, [order]);
  const sent = await order.submit();
  await assert.rejects(sent.ask("pay", 1), NoAnswer);
  await assert.rejects(sent.result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["refund"]);
});

test("a saga's step records a large result after the cancellation", async (t) => {
  const shop = new Shop();
  const order = flow((a) =>
    a.saga(async (onFailure) => {
      await a.step("charge", () => client().task(a.task).cancel().then(() => setTimeout(200, "x".repeat(2 << 20))));
      onFailure("refund", () => shop.effects.push("refund"));
      await a.waitSignal("approve");
    }),
  );
  serve(t, [order]);
  await assert.rejects((await order.submit()).result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["refund"]);
});

/** Ways in which a saga ends while its charge is running. `fail` is recorded before the attempt is cut off. */
const besideCharge: Record<string, (attempt: Attempt, shop: Shop, fail: () => Promise<unknown>) => Promise<unknown>> = {
  "fails in an async function": (a, shop, fail) =>
    a.saga((onFailure) => {
      const pay = async (): Promise<void> => {
        await slowCharge(a, shop);
        onFailure("refund", () => shop.effects.push("refund"));
        await shop.step(a, "ship");
      };
      return Promise.all([pay(), fail()]);
    }),
  "fails in Promise.all": (a, shop, fail) =>
    a.saga((onFailure) => Promise.all([fail(), slowCharge(a, shop).then(() => onFailure("refund", () => shop.effects.push("refund")))])),
  "loses a race": (a, shop, fail) => {
    const paying = a.saga((onFailure) => slowCharge(a, shop).then(() => onFailure("refund", () => shop.effects.push("refund"))));
    return Promise.race([paying, fail().catch(() => undefined)]).then(() => a.sleep("next", 0));
  },
};

for (const [how, handler] of Object.entries(besideCharge)) {
  for (const isCancelled of [false, true]) {
    test(`a saga that ${how} repeats and compensates the step that was cut off${isCancelled ? ", after a cancellation" : ""}`, async (t) => {
      const shop = new Shop();
      let hasFailed = false;
      const order = flow((attempt) => {
        const points = (): Promise<never> => until(() => shop.effects.length > 0, "the charge").then(() => Promise.reject(new Permanent("no account")));
        return handler(attempt, shop, () => attempt.step("points", points).finally(() => (hasFailed = true)));
      });
      const first = serve(t, [order], { drainTimeout: 0.01 });
      const sent = await order.submit();
      await until(() => hasFailed, "the failure");
      await first.stop();
      if (isCancelled) {
        await sent.cancel();
      }
      serve(t, [order]);
      await sent.result(PATIENCE).catch((e: unknown) => assert.ok(e instanceof TaskCancelled || e instanceof TaskDead));
      assert.deepEqual(shop.effects, ["charge", "charge", "refund"]);
    });
  }
}

test("a failed saga repeats the step that was cut off, although another branch has recorded later steps", async (t) => {
  const shop = new Shop();
  let hasLogged = false;
  const order = flow((a) => {
    const points = a.step("points", () => until(() => shop.effects.length > 0, "the charge"));
    const paying = a.saga((onFailure) =>
      Promise.all([slowCharge(a, shop).then(() => onFailure("refund", () => shop.effects.push("refund"))), points.then(() => Promise.reject(new Permanent("no account")))]),
    );
    const logging = async (): Promise<void> => {
      await points;
      await a.step("log 1", () => 0);
      await a.step("log 2", () => 0);
      hasLogged = true;
    };
    return Promise.all([paying, logging()]);
  });
  const first = serve(t, [order], { drainTimeout: 0.01 });
  const sent = await order.submit();
  await until(() => hasLogged, "the other branch");
  await first.stop();
  serve(t, [order]);
  await assert.rejects(sent.result(PATIENCE), TaskDead);
  assert.deepEqual(shop.effects, ["charge", "charge", "refund"]);
});

test("a replay does not repeat the failed step of a saga after which the handler has continued", async (t) => {
  const shop = new Shop();
  const order = flow(async (attempt) => {
    let hasFailed = false;
    const charge = async (): Promise<never> => {
      await until(() => hasFailed, "the failure of the saga");
      throw new Error(`down ${shop.effects.push("charge")}`);
    };
    const points = (): Promise<never> => Promise.reject(new Permanent("no account"));
    const both = (): Promise<unknown> => Promise.all([attempt.step("charge", charge), attempt.step("points", points)]);
    await attempt.saga(() => both().finally(() => (hasFailed = true))).catch(() => undefined);
    await attempt.waitSignal("next");
  });
  serve(t, [order], { maxKept: 0 });
  const sent = await order.submit();
  await waitsFor(sent, "next");
  await sent.signal("next");
  await sent.result(PATIENCE);
  assert.deepEqual(shop.effects, ["charge"]);
});

test("a loop that only publishes does not keep a cancelled task from compensating", async (t) => {
  const shop = new Shop();
  const order = flow((attempt) =>
    shop.saga(attempt, "charge", async () => {
      while (!shop.effects.includes("undo charge")) {
        await attempt.publish("status", "polling");
        await setTimeout(20);
      }
    }),
    { timeout: 3 },
  );
  serve(t, [order]);
  const sent = await order.submit();
  await until(() => shop.effects.length > 0, "the step");
  await cancel(sent);
  assert.deepEqual(shop.effects, ["charge", "undo charge"]);
});

test("a saga compensates when its deadline passes", async (t) => {
  const shop = new Shop();
  const order = flow(shop.order, { deadline: 2 });
  serve(t, [order]);
  await assert.rejects(order.run(undefined, PATIENCE), (e) => e instanceof TaskDead && e.reason === "deadline");
  assert.deepEqual(shop.effects, ["charge", "undo charge"]);
});

test("a deadline lets a saga's step run to its end", async (t) => {
  const shop = new Shop();
  const order = flow(
    (attempt) =>
      attempt.saga(async (onFailure) => {
        await attempt.step("pay", async () => {
          await attempt.step("charge", () => setTimeout(2000, undefined, { signal: attempt.signal }).then(() => shop.effects.push("charge")));
          await shop.step(attempt, "receipt");
        });
        onFailure("refund", () => shop.effects.push("refund"));
        await shop.step(attempt, "ship");
      }),
    { deadline: 1.5 },
  );
  serve(t, [order]);
  await assert.rejects(order.run(undefined, PATIENCE), (e) => e instanceof TaskDead && e.reason === "deadline");
  assert.deepEqual(shop.effects, ["charge", "receipt", "refund"]);
});

test("a worker without a stream compensates, and neither its middleware nor its listeners see a success", async (t) => {
  const shop = new Shop();
  const order = flow(shop.order);
  const proxy = await withoutStreams(`127.0.0.1:${MASTER + 2}`);
  const seen: string[] = [];
  const worker = serve(t, [order], {
    client: new Client({ masters: [proxy.address] }),
    maxKept: 0,
    middleware: [(_input, _attempt, next) => next().then(() => seen.push("returned"), (e: Error) => seen.push(e.name))],
    on: { completed: () => seen.push("completed"), failed: ({ error, dead }) => seen.push(`failed: ${(error as Error).message}, ${dead}`) },
  });
  t.after(() => worker.stop().then(() => proxy.close()));
  const sent = await order.submit();
  await waitsFor(sent, "approve");
  await cancel(sent);
  assert.deepEqual(shop.effects, ["charge", "undo charge"]);
  assert.deepEqual(seen, ["Parked", "Stopped", "failed: the handler has to end: cancelled, false"]);
});

test("an isolated handler compensates", async (t) => {
  const worker = serve(t, [inThread, inProcess]);
  const completed = t.mock.fn();
  worker.on("completed", completed);
  for (const isolated of [inThread, inProcess]) {
    const file = join(mkdtempSync(join(tmpdir(), "taskraft-sagas-")), "effects");
    const sent = await isolated.submit({ act: "saga", file });
    await waitsFor(sent, "approve");
    await cancel(sent);
    assert.equal(readFileSync(file, "utf8"), "charge refund");
  }
  assert.equal(completed.mock.callCount(), 0);
});

describe("a cancellation during a saga's step", () => {
  const LONGER_THAN_A_HANG = 1500; // milliseconds, and also longer than an isolate has to obey a stop

  test("lets the step end, and starts no other one", async (t) => {
    const { seconds } = HUNG;
    HUNG.seconds = 0.3;
    t.after(() => (HUNG.seconds = seconds));
    const shop = new Shop();
    let answer: (() => void) | undefined;
    let goOn: () => void;
    const cancelling = new Promise<void>((resolve) => (goOn = resolve));
    const order = flow((a) =>
      a.saga(async (onFailure) => {
        const charge = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
          await new Promise<void>((resolve) => (answer = resolve));
          await a.publish("status", "charging");
          signal.throwIfAborted();
          a.signal.throwIfAborted();
          shop.effects.push("charge");
        };
        const beside = a.number > 1 ? [] : [cancelling.then(() => shop.step(a, "mail")), cancelling.then(() => a.sleep("hold", "1h"))];
        await Promise.all([a.step("charge", charge, {}).then(() => onFailure("refund", () => shop.effects.push("refund"))), ...beside]);
        await shop.step(a, "ship");
      }),
    );
    serve(t, [order]);
    const sent = await order.submit();
    await until(() => answer !== undefined, "the step");
    const cancelled = cancel(sent);
    await setTimeout(LONGER_THAN_A_HANG);
    goOn!();
    await setTimeout(200);
    answer!();
    await cancelled;
    assert.deepEqual(shop.effects, ["charge", "refund"]);
  });

  test("lets the step of an isolated handler end", async (t) => {
    serve(t, [inThread, inProcess]);
    for (const isolated of [inThread, inProcess]) {
      const file = join(mkdtempSync(join(tmpdir(), "taskraft-sagas-")), "effects");
      const sent = await isolated.submit({ act: "slow saga", file });
      await until(() => existsSync(file), "the step");
      const cancelled = cancel(sent);
      await setTimeout(LONGER_THAN_A_HANG);
      writeFileSync(`${file} answered`, "");
      await cancelled;
      assert.equal(readFileSync(file, "utf8"), "begin charge refund");
    }
  });

  test("interrupts the step at the attempt's timeout, and then repeats it", async (t) => {
    const shop = new Shop();
    let stopped: AbortSignal | undefined;
    const charge = ({ signal }: { signal: AbortSignal }): unknown => {
      if (stopped) {
        return 0;
      }
      stopped = signal;
      return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    };
    const order = flow((a) => a.saga((onFailure) => a.step("charge", charge, {}).then(() => onFailure("refund", () => shop.effects.push("refund")))), { timeout: 2 });
    serve(t, [order]);
    const sent = await order.submit();
    await until(() => stopped !== undefined, "the step");
    await cancel(sent);
    assert.equal(stopped!.reason.why, "cancelled");
    assert.deepEqual(shop.effects, ["refund"]);
  });
});

test("a bulk kill does not compensate, and a bulk cancellation does", async (t) => {
  const shop = new Shop();
  const [killed, purged] = [flow(shop.order), flow(shop.order)];
  serve(t, [killed, purged]);
  const sent = [await killed.submit(), await purged.submit()];
  await Promise.all(sent.map((one) => waitsFor(one, "approve")));
  assert.equal((await client().tasks.kill(`kind=${killed.kind}`, { reason: "stop" })).count, 1);
  await assert.rejects(sent[0]!.result(PATIENCE), TaskDead);
  await client().tasks.cancel(`kind=${purged.kind}`);
  await assert.rejects(sent[1]!.result(PATIENCE), TaskCancelled);
  assert.deepEqual(shop.effects, ["charge", "charge", "undo charge"]);
});

test("a replay test follows a history before and after its compensations", async (t) => {
  const shop = new Shop();
  const order = flow(shop.order, { keys: newKeys() });
  const first = serve(t, [order]);
  const sent = await order.submit();
  await waitsFor(sent, "approve");
  const open = await replay(order, await sent.record());
  assert.deepEqual([open.outcome, open.wouldRun, open.wouldWait], ["pending", [], []]);
  await first.stop();
  await sent.cancel();
  assert.ok((await sent.get()).compensating);
  const before = await replay(order, await sent.record());
  assert.deepEqual([before.outcome, before.wouldRun, before.wouldWait, before.unused], ["pending", ["undo charge"], [], []]);
  serve(t, [order]);
  await assert.rejects(sent.result(PATIENCE), TaskCancelled);
  const after = await replay(order, await sent.record());
  assert.deepEqual([after.outcome, after.compensated, after.wouldRun, after.unused], ["returned", true, [], []]);
  assert.deepEqual(shop.effects, ["charge", "undo charge"]);
});
