/** A workflow stops before an effect that a replay would repeat or lose, with a real master and in inline mode. */

import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, NoAnswer, Permanent, RetryAfter, StepFailed, type Task, task } from "taskraft";
import { inline } from "taskraft/testing";
import { flow, outputOf, PATIENCE, serve, useMaster } from "./flows.js";
import { echo } from "./generated.js";
import { until } from "./mocks.js";

useMaster();

const RETRIED = { maxAttempts: 3, backoff: [0.001, 0.001] } as const;

class SoldOut extends Permanent {}

/** A bank that fails a number of times, and the effects of one workflow. */
class Bank {
  readonly effects: string[] = [];
  tries = 0;

  constructor(
    readonly failures: number,
    readonly error: () => Error = () => new Error("the bank is down"),
  ) {}

  readonly charge = (): string => {
    this.tries++;
    if (this.tries <= this.failures) {
      throw this.error();
    }
    return this.effect("card");
  };

  effect(name: string): string {
    this.effects.push(name);
    return name;
  }

  step({ step }: Attempt, name: string): Promise<string> {
    return step(name, () => this.effect(name));
  }
}

type Start = (t: TestContext, tasks: Task<any, unknown>[]) => void;

const served: Start = (t, tasks) => void serve(t, tasks, { maxKept: 0 });
const inlined: Start = (t, tasks) => t.after(inline([...tasks, echo]).close);

const continuations: Record<string, (attempt: Attempt, bank: Bank) => Promise<unknown>> = {
  'step "invoice"': (attempt, bank) => bank.step(attempt, "invoice"),
  'child task "invoice"': ({ callTask }) => callTask("invoice", echo.call("invoice")),
  'the wait "pause"': ({ sleep }) => sleep("pause", 0),
  'a wait for signal "paid"': ({ waitSignal }) => waitSignal("paid"),
};

/** Handlers whose step fails once, with their results and effects. */
const allowed: Record<string, [handle: (attempt: Attempt, bank: Bank) => Promise<unknown>, result: unknown, effects: string[]]> = {
  returns: [({ step }, bank) => step("charge", bank.charge).catch(() => "declined"), "declined", []],
  "publishes and returns": [({ step, publish }, bank) => step("charge", bank.charge).catch(() => publish("status", "declined").then(() => 1)), 1, []],
  "calls the step again": [
    async (attempt, bank) => {
      await attempt.step("charge", bank.charge).catch(() => attempt.step("charge", bank.charge));
      return bank.step(attempt, "ship");
    },
    "ship",
    ["card", "ship"],
  ],
  "catches the error inside the step": [
    async (attempt, bank) => {
      const paid = await attempt.step("charge", () => Promise.resolve().then(bank.charge).catch(() => undefined));
      await attempt.sleep("replay", 0);
      return paid ?? bank.step(attempt, "invoice");
    },
    "invoice",
    ["invoice"],
  ],
  "catches StepFailed": [
    async (attempt, bank) => {
      const error = await attempt.step("charge", bank.charge, { maxAttempts: 1 }).catch((e: unknown) => e);
      await attempt.sleep("replay", 0);
      return error instanceof StepFailed && bank.step(attempt, "invoice");
    },
    "invoice",
    ["invoice"],
  ],
  "has the step in a Promise.any that another step wins": [
    async (attempt, bank) => {
      const winner = await Promise.any([attempt.step("charge", bank.charge), attempt.step("voucher", () => setTimeout(20, "voucher"))]);
      await attempt.sleep("replay", 0);
      return bank.step(attempt, `ship for ${winner}`);
    },
    "ship for voucher",
    ["ship for voucher"],
  ],
  "has lost a race before the step fails": [
    async (attempt, bank) => {
      let release = (): void => undefined;
      const released = new Promise<void>((resolve) => (release = resolve));
      await Promise.race([attempt.step("charge", () => released.then(bank.charge)), attempt.step("voucher", () => setTimeout(20))]);
      await attempt.step("release", () => until(() => (release(), bank.tries > 0), "the failure"));
      await attempt.sleep("replay", 0);
      return bank.step(attempt, "ship");
    },
    "ship",
    ["ship"],
  ],
};

for (const [mode, start] of Object.entries({ served, inlined })) {
  describe(mode, () => {
    for (const [next, goOn] of Object.entries(continuations)) {
      const order = (bank: Bank): Task<undefined, unknown> => flow((attempt) => attempt.step("charge", bank.charge).catch(() => goOn(attempt, bank)), RETRIED);

      test(`a brief error is retried instead of ${next}`, async (t) => {
        const bank = new Bank(1);
        const definition = order(bank);
        start(t, [definition]);
        assert.equal(await definition.run(undefined, PATIENCE), "card");
        assert.deepEqual(bank.effects, ["card"]);
      });

      test(`a lasting error is explained before ${next}`, async (t) => {
        const bank = new Bank(Infinity);
        const definition = order(bank);
        start(t, [definition]);
        const explanation = new RegExp(`"charge" failed without a retry policy: Error: the bank is down\n.*continue with ${next}\\. Catch the error inside`);
        await assert.rejects(definition.run(undefined, PATIENCE), explanation);
        assert.deepEqual([bank.tries, bank.effects], [3, []]);
      });
    }

    for (const [how, [handle, result, effects]] of Object.entries(allowed)) {
      test(`a handler passes that ${how}`, async (t) => {
        const bank = new Bank(1);
        const definition = flow((attempt) => handle(attempt, bank));
        start(t, [definition]);
        assert.deepEqual([await definition.run(undefined, PATIENCE), bank.effects], [result, effects]);
      });
    }

    test("a request is not rejected for an unrecorded error", async (t) => {
      const bank = new Bank(1);
      const till = flow(async ({ nextRequest, step }) => {
        const { answer, reject } = await nextRequest("pay");
        await step("charge", bank.charge).then(answer, () => reject("declined"));
      }, RETRIED);
      start(t, [till]);
      const sent = await till.submit();
      assert.equal(await sent.ask("pay", null, PATIENCE), "card");
      await sent.result(PATIENCE);
    });

    test("a plain Permanent is recorded, and a subclass is not", async (t) => {
      const [plain, subclass] = [new Bank(1, () => new Permanent("declined")), new Bank(1, () => new SoldOut("declined"))];
      const [first, second] = [plain, subclass].map((bank) =>
        flow(async (attempt) => {
          const error = await attempt.step("charge", bank.charge).then(assert.fail, (e: Error) => e);
          await bank.step(attempt, "invoice");
          await attempt.sleep("replay", 0);
          return `${error.name}: ${error.message}`;
        }, RETRIED),
      );
      start(t, [first!, second!]);
      assert.equal(await first!.run(undefined, PATIENCE), "Permanent: declined");
      await assert.rejects(second!.run(undefined, PATIENCE), /cannot continue with step "invoice"/);
      assert.deepEqual([plain.tries, plain.effects, subclass.tries, subclass.effects], [1, ["invoice"], 1, []]);
    });

    test("the steps beside an error are recorded before the attempt fails", async (t) => {
      const bank = new Bank(1, () => new RetryAfter(0.001));
      const both = flow(async (attempt) => {
        const label = attempt.step("label", () => setTimeout(50).then(() => bank.effect("label")));
        try {
          await attempt.step("charge", bank.charge);
        } finally {
          await bank.step(attempt, "unlock");
        }
        await label;
      }, RETRIED);
      start(t, [both]);
      await both.run(undefined, PATIENCE);
      assert.deepEqual(bank.effects, ["label", "card", "unlock"]);
    });

    test("a step that new code has removed excuses no error", async (t) => {
      const bank = new Bank(Infinity);
      const changed = flow(async (attempt) => {
        if (attempt.number === 1) {
          await attempt.step("removed", () => undefined);
          throw new Error("deploying");
        }
        await attempt.step("charge", bank.charge).catch(() => bank.step(attempt, "invoice"));
      }, { ...RETRIED, maxAttempts: 2, timeout: 2 });
      start(t, [changed]);
      await assert.rejects(changed.run(undefined, PATIENCE), /failed without a retry policy/);
      assert.deepEqual(bank.effects, []);
    });

    for (const [kind, timer] of Object.entries({
      setTimeout: () => setTimeout(10),
      "AbortSignal.timeout": () => new Promise((_, reject) => AbortSignal.timeout(10).addEventListener("abort", reject)),
    })) {
      test(`a step that loses to ${kind} stops the task before the fallback`, async (t) => {
        const bank = new Bank(0);
        const impatient = flow(async (attempt) => {
          const charging = attempt.step("charge", () => setTimeout(200).then(bank.charge));
          const paid = await Promise.race([charging, timer()]).catch(() => undefined);
          return paid ?? bank.step(attempt, "invoice").catch(() => "caught");
        }, RETRIED);
        start(t, [impatient]);
        const sent = await impatient.submit();
        await assert.rejects(sent.result(PATIENCE), /step "charge" has lost a race to a timer.*cannot continue with step "invoice"/);
        if (mode === "served") {
          await sent.retry();
          assert.equal(await sent.result(PATIENCE), "card");
        }
        assert.deepEqual(bank.effects, ["card"]);
      });
    }

    test("a timer may report the progress of a step", async (t) => {
      const bank = new Bank(0);
      const watched = flow(async (attempt) => {
        let ticks = 0;
        const charging = attempt.step("charge", () => until(() => ticks > 1, "two ticks").then(bank.charge));
        while (!(await Promise.race([charging, setTimeout(5)]))) {
          ticks++;
          await attempt.publish("ticks", ticks);
        }
        return bank.step(attempt, "ship");
      });
      start(t, [watched]);
      assert.equal(await watched.run(undefined, PATIENCE), "ship");
    });

    for (const ending of ["returned", "restarted"]) {
      test(`a handler that has ${ending} without awaiting a child stops`, async (t) => {
        let awaits = false;
        const hasty = task(`hasty-${mode}-${ending}`, RETRIED, async (again: boolean, { callTask, restart }) => {
          if (again) {
            return "done";
          }
          const mail = callTask("mail", echo.call("mail"));
          if (awaits) {
            await mail;
          }
          return ending === "returned" ? "done" : restart(true).catch(() => "caught");
        });
        start(t, [hasty]);
        const sent = await hasty.submit(false);
        await assert.rejects(sent.result(PATIENCE), new RegExp(`has ${ending} without awaiting the child tasks \\["mail"\\].*inside a step`));
        if (mode === "served") {
          awaits = true;
          await sent.retry();
          assert.equal(await sent.result(PATIENCE), "done");
        }
      });
    }

    test("a restart does not cut off a request that it has handed to another branch", async (t) => {
      const bank = new Bank(0);
      const hasty = flow(async (attempt) => {
        const { answer } = await attempt.nextRequest("pay");
        void (async () => answer(await bank.step(attempt, "charge")))();
        await attempt.restart();
      });
      start(t, [hasty]);
      const sent = await hasty.submit();
      await assert.rejects(sent.ask("pay", null, PATIENCE), NoAnswer);
      assert.match((await sent.get()).error, /another branch has begun to carry out request "pay"/);
    });
  });
}

/** Pays after the signal "go", beside a wait that is open by then. The replay gets to that wait only once `isDue` holds. */
async function payBesideLateWait(t: TestContext, bank: Bank, isDue: () => boolean, awaitsOtherBranch: boolean): Promise<unknown> {
  const order = flow(async (attempt) => {
    const asked = Promise.withResolvers<void>();
    const approve = async (): Promise<unknown> => {
      await (attempt.number > 1 && until(isDue, "the other branch", 5));
      asked.resolve();
      return attempt.waitSignal("approve");
    };
    const pay = async (): Promise<string> => {
      await attempt.waitSignal("go");
      try {
        return await attempt.step("charge", bank.charge);
      } catch {
        await (awaitsOtherBranch && asked.promise);
        return bank.step(attempt, "invoice");
      }
    };
    const [, paid] = await Promise.all([approve(), pay()]);
    return paid;
  }, RETRIED);
  served(t, [order]);
  const sent = await order.submit();
  await until(async () => (await sent.get()).waits.length === 2 && sent.parkedFor(), "both waits");
  await sent.signal("go");
  await until(async () => bank.effects.length > 0 || (await sent.get()).state === "DEAD", "the payment");
  await sent.signal("approve").catch(() => undefined); // the result has the error of a dead task
  return sent.result(PATIENCE);
}

test("a plain Permanent is recorded while I/O keeps another branch from its open wait", async (t) => {
  const bank = new Bank(1, () => new Permanent("declined"));
  const paid = await payBesideLateWait(t, bank, () => bank.effects.length > 0, false);
  assert.deepEqual([paid, bank.effects], ["invoice", ["invoice"]]);
});

test("a branch that gets to its open wait late excuses no error", async (t) => {
  const bank = new Bank(1);
  const paid = await payBesideLateWait(t, bank, () => bank.tries > 0, true);
  assert.deepEqual([paid, bank.effects], ["card", ["card"]]);
});

test("a handler that returns right after it has called children in forEach stops", async (t) => {
  const hasty = flow(({ callTask }) => ["ada", "bob"].forEach(async (to) => void (await callTask(to, echo.call(to)))));
  serve(t, [hasty]);
  await assert.rejects(hasty.run(), /has returned without awaiting the child tasks \["ada","bob"\]/);
});

for (const [when, people] of [["two children", ["ada", "bob"]], ["one child", ["ada"]]] as const) {
  test(`a handler that goes on after it has called ${when} in forEach stops`, async (t) => {
    const unserved = flow(() => 0);
    const hasty = flow(async ({ callTask, step, sleep }) => {
      await sleep("start", 0);
      people.forEach(async (to) => void (await callTask(to, unserved.call())));
      await step("log", () => 0);
      await sleep("pause", 0);
    });
    serve(t, [hasty]);
    await assert.rejects(hasty.run(), /has returned without awaiting the child tasks \["ada"/);
  });
}

type Branching = (attempt: Attempt, transfer: (to: string) => Promise<void>) => unknown;

const PAYEES = ["ada", "bob"];

const floatingSteps: Record<string, Branching> = {
  "in forEach": (_, transfer) => PAYEES.forEach(transfer),
  "in an awaited map": async (_, transfer) => void (await PAYEES.map(transfer)),
  "after a step": ({ step }, transfer) => step("list", () => PAYEES).then((payees) => payees.forEach(transfer)),
  "that fail": ({ step }) => PAYEES.forEach(async (to) => void (await step(to, () => Promise.reject(new Error("down"))))),
  "in a saga": ({ saga }, transfer) => saga(() => PAYEES.forEach(transfer)),
  "in sagas": ({ saga }, transfer) => PAYEES.forEach(async (to) => void (await saga(() => transfer(to)))),
  "before a restart": ({ restart }, transfer) => {
    PAYEES.forEach(transfer);
    return restart();
  },
};

const unanswered = flow(() => 0);

/** Resolves with the first result of some functions. */
function handWrittenRace(...racers: (() => Promise<unknown>)[]): Promise<unknown> {
  return new Promise((resolve) => racers.forEach(async (racer) => resolve(await racer())));
}

const coordinatedBranches: Record<string, Branching> = {
  "Promise.all": (_, transfer) => Promise.all(PAYEES.map(transfer)),
  "a race with a value": (_, transfer) => Promise.race([...PAYEES.map(transfer), "cached"]),
  "a hand-written race of steps": (_, transfer) => handWrittenRace(() => transfer("ada"), () => transfer("bob")),
  "a hand-written race of a child": ({ callTask, sleep }) => handWrittenRace(() => callTask("slow", unanswered.call()), () => sleep("limit", 0)),
  "a hand-written race that its first branch wins": (a) => handWrittenRace(() => a.sleep("limit", 0), () => a.callTask("slow", unanswered.call())),
  "a hand-written race with then": ({ callTask, sleep }) =>
    new Promise((resolve) => {
      void (async () => resolve(await callTask("slow", unanswered.call())))();
      void sleep("limit", 0).then(resolve);
    }),
  "a queue that starts the next branch": (_, transfer) =>
    new Promise<void>((resolve) => {
      const work = async (index: number): Promise<void> => {
        await transfer(`payee ${index}`);
        resolve();
        void work(index + 1);
      };
      void work(0);
    }),
  "a queue with two branches": ({ step }) =>
    new Promise<void>((resolve) => {
      const work = async (index: number): Promise<void> => {
        await step(`pay ${index}`, () => setTimeout(index === 0 ? 0 : 100));
        resolve();
        void work(index + 2);
      };
      [0, 1].forEach(work);
    }),
};

/** Returns a workflow whose branches run two steps each. */
function branching(handler: Branching): Task<undefined, unknown> {
  return flow((attempt) =>
    handler(attempt, async (to) => {
      await attempt.step(`debit ${to}`, () => 0);
      await attempt.step(`credit ${to}`, () => 0);
    }),
  );
}

for (const [where, handler] of Object.entries(floatingSteps)) {
  test(`a handler stops that does not await its steps ${where}`, async (t) => {
    const hasty = branching(handler);
    serve(t, [hasty]);
    for (let run = 0; run < 2; run++) {
      await assert.rejects(hasty.run(undefined, PATIENCE), /has (returned|restarted) without awaiting the async function that runs (step|a saga)/);
    }
  });
}

for (const [how, handler] of Object.entries(coordinatedBranches)) {
  test(`a handler passes that waits for its branches with ${how}`, async (t) => {
    const careful = branching(handler);
    serve(t, [careful]);
    for (let run = 0; run < 3; run++) {
      await careful.run(undefined, PATIENCE);
    }
  });
}

test("a child in an async function that loses a race passes, also beside a background branch", async (t) => {
  const unserved = flow(() => 0);
  for (const hasBackground of [false, true]) {
    const racer = flow(async ({ callTask, sleep, waitSignal }) => {
      await sleep("start", 0);
      if (hasBackground) {
        void (async () => void (await waitSignal("note")))();
      }
      const slow = (async () => 1 + (await callTask("slow", unserved.call())))();
      await sleep("head start", 0);
      return Promise.race([slow, (async () => (await sleep("limit", 0), "late"))()]);
    });
    serve(t, [racer]);
    assert.equal(await racer.run(), "late");
  }
});

test("losers and cancelled children pass, and a child that a branch still awaits is named", async (t) => {
  const unserved = flow(() => 0);
  const hasty = flow(async ({ callTask, sleep }) => {
    const branch = async (): Promise<number> => 1 + (await callTask("branch", unserved.call()));
    await Promise.race([callTask("loser", unserved.call()), branch(), sleep("limit", 0)]);
    await Promise.any([callTask("outdone", unserved.call()).then(String), sleep("second limit", 0)]);
    callTask("cancelled", unserved.call()).cancel();
  });
  const { lines } = serve(t, [hasty]);
  const sent = await hasty.submit();
  await sent.result(PATIENCE);
  for (const text of [lines.join(), await outputOf(sent)]) {
    assert.match(text, /\["branch"\], which are cancelled or never start/);
  }
});

test("a restart before early signals that were handled stops, and the old code resumes", async (t) => {
  const paid: number[] = [];
  let perRound = 10;
  let isDeployed = false;
  const payer = flow(async ({ waitSignal, step, restart }) => {
    for (let handled = 0; handled < perRound; handled++) {
      const invoice = await waitSignal<number>("invoice");
      await step(`pay ${invoice}`, () => paid.push(invoice));
      if (invoice === 6) {
        assert.ok(isDeployed, "a deployment interrupts the attempt");
        return;
      }
    }
    await restart();
  });
  const sent = await payer.submit();
  for (let invoice = 1; invoice <= 6; invoice++) {
    await sent.signal("invoice", invoice);
  }
  serve(t, [payer]);
  await assert.rejects(sent.result(PATIENCE), /a deployment interrupts/);
  isDeployed = true;
  perRound = 3;
  await sent.retry();
  await assert.rejects(sent.result(PATIENCE), /signal "invoice" number 4 may have been handled, but this replay restarts before it/);
  perRound = 10;
  await sent.retry();
  await sent.result(PATIENCE);
  assert.deepEqual(paid, [1, 2, 3, 4, 5, 6]);
});

test("a shutdown that interrupts a step neither runs its fallback nor uses an attempt", async (t) => {
  const bank = new Bank(0);
  let isCharging = false;
  const order = flow(async (attempt) => {
    const charge = async (): Promise<string> => {
      isCharging = true;
      await setTimeout(attempt.number === 1 ? 600_000 : 0, undefined, { signal: attempt.signal });
      return bank.charge();
    };
    return attempt.step("charge", charge).catch(() => bank.step(attempt, "invoice"));
  });
  const first = serve(t, [order], { drainTimeout: 0.01 });
  const sent = await order.submit();
  await until(() => isCharging, "the step");
  await first.stop();
  serve(t, [order]);
  assert.deepEqual([await sent.result(PATIENCE), bank.effects], ["card", ["card"]]);
});
