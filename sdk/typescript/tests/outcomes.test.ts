/** A replay never contradicts what the sender of a request was told, with a real master and in inline mode. */

import assert from "node:assert/strict";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, client, type IncomingRequest, NoAnswer, Permanent, RequestRejected, type Submitted, type Task, task } from "taskraft";
import { inline, replay } from "taskraft/testing";
import { TIMES } from "../dist/workflow/times.js";
import { flow, newKeys, PATIENCE, serve, useMaster } from "./flows.js";
import { inProcess, inThread } from "./heavy.js";
import { until } from "./mocks.js";

useMaster();

TIMES.stall = 0.5; // a worker that does not watch a handler's I/O waits so long for a rejection

/** Stands for the deployed code of a cart, and collects its effects. */
class Shop {
  catalogue = ["tea"];
  validates = false;
  effects: string[] = [];

  readonly handle = ({ nextRequest, saga, step }: Attempt): Promise<string[]> =>
    saga(async (onFailure) => {
      onFailure("release", () => this.effects.push("compensated"));
      const items: string[] = [];
      const check = (item: string) => setTimeout(1, this.catalogue.includes(item) ? undefined : "not sold");
      for (;;) {
        const { value, validate, answer, reject } = await nextRequest<string>("add");
        if (value === "end") {
          return items;
        }
        try {
          if (this.validates ? await validate(check) : this.catalogue.includes(value)) {
            await answer(items.push(value));
          }
        } catch {
          await step("fallback", () => this.effects.push("fell back"));
        }
        await reject("not sold"); // only the first reply counts
      }
    });
}

const suspended = (sent: Submitted<unknown>) => until(async () => (await sent.record()).state === "SCHEDULED", "the suspension");

/** Returns a suspended cart that has accepted tea, and rejected a piano. */
async function openCart(cart: Task<undefined, string[]>): Promise<Submitted<unknown>> {
  const sent = await cart.submit();
  assert.equal(await sent.ask("add", "tea"), 1);
  await assert.rejects(sent.ask("add", "piano"), /not sold/);
  await suspended(sent);
  return sent;
}

type Start = (t: TestContext, tasks: Task<any, unknown>[]) => void;

const served: Start = (t, tasks) => void serve(t, tasks, { maxKept: 0 });
const inlined: Start = (t, tasks) => t.after(inline(tasks).close);

for (const [mode, start] of Object.entries({ served, inlined })) {
  describe(mode, () => {
    test("a reply inside a step is not binding", async (t) => {
      const ledger = flow(async ({ nextRequest, step }) => {
        let total = 0;
        while (total < 3) {
          const { value, answer, reject } = await nextRequest<number>("deposit");
          total += value;
          await step(`book ${total}`, () => answer(total));
          await reject("not booked"); // a replay sees only this reply
        }
        return total;
      });
      start(t, [ledger]);
      const sent = await ledger.submit();
      assert.equal(await sent.ask("deposit", 1), 1);
      await suspended(sent);
      assert.equal(await sent.ask("deposit", 2), 3);
      assert.equal(await sent.result(), 3);
    });

    test("a branch of a failed saga leaves the reply to the handler", async (t) => {
      const booking = flow(async ({ nextRequest, saga, step }) => {
        const { answer, reject } = await nextRequest("book");
        const slow = async () => answer(await step("hotel", () => setTimeout(50, "booked")));
        const failing = () => step("flight", () => Promise.reject(new Permanent("sold out")));
        await saga(() => Promise.all([slow(), failing()])).catch(() => reject("sold out"));
      });
      start(t, [booking]);
      await assert.rejects((await booking.submit()).ask("book", null), RequestRejected);
    });

    for (const [catalogue, error] of [
      [["tea", "piano"], /request "add" number 2 was rejected, but this replay answers it: /],
      [[], /request "add" number 1 was answered, but this replay rejects it: /],
    ] as const) {
      test(`a disagreement stops the task, with the catalogue [${catalogue}]`, async (t) => {
        const shop = new Shop();
        const cart = flow(shop.handle);
        start(t, [cart]);
        const sent = await openCart(cart);
        shop.catalogue = [...catalogue];
        assert.match((await replay(cart, await sent.record())).error!, error);
        await sent.signal("add", "end");
        await assert.rejects(sent.result(PATIENCE), error);
        assert.deepEqual(shop.effects, []);
      });
    }

    for (const form of ["step", "child", "restart", "return", "silence"]) {
      test(`nothing is done for a rejected request: ${form}`, async (t) => {
        const shop = new Shop();
        const receipt = flow(async () => void shop.effects.push("child"));
        const teller = flow(async ({ nextRequest, step, callTask, restart }): Promise<string[]> => {
          for (;;) {
            const { value, answer, reject } = await nextRequest<string>("add");
            if (!shop.catalogue.includes(value)) {
              await reject("not sold");
            } else if (value === "tea") {
              await answer(1);
            } else if (form === "step") {
              await step(value, () => shop.effects.push(value));
            } else if (form === "child") {
              await callTask(value, receipt.call());
            } else if (form === "restart") {
              await restart();
            } else if (form === "return") {
              return [];
            }
          }
        });
        start(t, [teller, receipt]);
        const sent = await openCart(teller);
        assert.ok((await replay(teller, await sent.record())).ok);
        shop.catalogue.push("piano");
        const error = /request "add" number 2 was rejected, but this replay continues with it: /;
        assert.match((await replay(teller, await sent.record())).error!, error);
        await assert.rejects(sent.ask("add", "tea"), NoAnswer);
        assert.match((await sent.record()).error, error);
        assert.deepEqual(shop.effects, []);
      });
    }

    test("a new step waits for a slow rejection", async (t) => {
      const bank = flow(({ nextRequest, step }) =>
        Promise.all([
          nextRequest("loan").then(({ reject }) => setTimeout(50).then(() => reject("no"))),
          nextRequest("pay").then(async ({ answer }) => answer(await step("pay", () => "paid"))),
        ]),
      );
      start(t, [bank]);
      const sent = await bank.submit();
      await assert.rejects(sent.ask("loan"), RequestRejected);
      await suspended(sent);
      assert.equal(await sent.ask("pay"), "paid");
    });

    for (const [form, want] of Object.entries({ busy: undefined, idle: 0, silent: 1 })) {
      test(`a restart does not cut off a request: ${form}`, async (t) => {
        const warehouse = task(`warehouse-${mode}-${form}`, async (carried: number | null, { nextRequest, step, waitSignal, restart }) => {
          let shipped = 0;
          const ship = async (): Promise<void> => {
            for (;;) {
              const { answer } = await nextRequest("ship");
              if (form !== "idle") {
                await step(`ship ${shipped}`, () => undefined);
              }
              if (form !== "silent") {
                await waitSignal("arrived").then(answer);
              }
              shipped++;
            }
          };
          const rotate = async (): Promise<never> => {
            await nextRequest("rotate"); // which it does not answer
            await step("flush", () => undefined);
            return restart(shipped);
          };
          return carried ?? Promise.all([ship(), rotate()]);
        });
        start(t, [warehouse]);
        const sent = await warehouse.submit(null);
        await sent.signal("ship", null, { requestId: "first" });
        await until(async () => form === "idle" || (await sent.record()).steps.length > 1, "the step");
        await suspended(sent);
        await sent.signal("rotate", null, { requestId: "second" });
        if (want === undefined) {
          await assert.rejects(sent.result(PATIENCE), /another branch has begun to carry out request "ship" number 1/);
        } else {
          assert.equal(await sent.result(PATIENCE), want);
        }
      });
    }

    for (const [asks, works, want] of [[true, true, [1, 2, 3]], [false, true, [1, 2, 3]], [true, false, []]] as const) {
      test(`an earlier restart before handled signals, ${asks ? "with" : "without"} shouldRestart, has the effects [${want}]`, async (t) => {
        let perRound = 5;
        const effects: number[] = [];
        const tally = flow(async ({ waitSignal, step, shouldRestart, restart }) => {
          for (let handled = 0; handled < perRound; handled++) {
            const n = await waitSignal<number>("add");
            if (n === 0 || (asks && shouldRestart())) {
              return;
            }
            if (works) {
              await step(`add ${n}`, () => effects.push(n));
            }
          }
          await restart();
        });
        start(t, [tally]);
        const sent = await tally.submit();
        for (const n of [1, 2, 3]) {
          await sent.signal("add", n);
        }
        await until(async () => (await sent.record()).waits?.[0]?.index === 3, "the fourth wait");
        perRound = 2;
        await sent.signal("add", 0);
        const ended = sent.result(PATIENCE);
        await (works ? assert.rejects(ended, /signal "add" number 3 was handled, but this replay restarts before it/) : ended);
        assert.deepEqual(effects, want);
      });
    }

    test("a validator keeps its verdicts, and adopts the outcomes of older code", async (t) => {
      const shop = new Shop();
      const cart = flow(shop.handle, { keys: newKeys() });
      start(t, [cart]);
      const sent = await openCart(cart);
      shop.validates = true;
      await sent.signal("add", "cake"); // which awaits no answer
      await assert.rejects(sent.ask("add", "cake"), /not sold/);
      assert.equal(await sent.ask("add", "tea", { requestId: "second" }), 2);
      shop.catalogue = ["piano", "cake"];
      assert.equal(await sent.ask("add", "piano"), 3);
      const record = await sent.record();
      const markers = record.steps.filter(({ kind }: any) => kind === "STEP_RUN").map(({ name }: any) => name);
      assert.deepEqual(markers.slice(0, 2), ["add 2 (validator refused)", "add second (validator accepted)"]);
      assert.deepEqual((await replay(cart, record)).unused, []);
      await sent.signal("add", "end");
      assert.deepEqual(await sent.result(PATIENCE), ["tea", "tea", "piano"]);
    });

    test("a dead task keeps its key until it is resolved", async (t) => {
      const uniqueKey = `account ${mode}`;
      const dying = flow(() => Promise.reject(new Permanent("no")), { uniqueKey, uniqueUntil: "resolved" });
      start(t, [dying]);
      await assert.rejects(dying.run());
      const taken = { reason: "UNIQUE_KEY_TAKEN" };
      await assert.rejects(dying.submit(), taken);
      await assert.rejects(dying.signalWithStart(undefined, "add", 1), taken);
      await assert.rejects(dying.askWithStart(undefined, "add", 1), taken);
      await assert.rejects(client().ask({ uniqueKey }, "add", 1), taken);
    });
  });
}

test("an outcome that is not binding causes one warning", async (t) => {
  const shop = new Shop();
  const cart = flow(shop.handle);
  inlined(t, [cart]);
  const record = structuredClone(await (await openCart(cart)).record());
  record.steps.forEach((step: any) => delete step.outcome_binding);
  shop.catalogue = ["piano"];
  const written = t.mock.method(process.stderr, "write", () => true);
  assert.equal((await replay(cart, record)).outcome, "pending");
  assert.equal(written.mock.calls.filter((call) => String(call.arguments[0]).includes("but this replay")).length, 1);
});

test("a worker with the old code takes over", async (t) => {
  const old = new Shop();
  const cart = flow(old.handle);
  served(t, [cart]);
  const sent = await openCart(cart);
  const changed = Object.assign(new Shop(), { catalogue: [] });
  let runs = 0;
  served(t, [task(cart.kind, { queue: cart.kind }, (_: undefined, attempt) => (runs++, changed.handle(attempt)))]);
  await until(async () => {
    await sent.ask("add", "tea", PATIENCE);
    await suspended(sent);
    return runs > 0;
  }, "an attempt with the new code");
  await sent.ask("add", "tea", PATIENCE);
});

test("an isolated handler reports its disagreement alike", async (t) => {
  served(t, [inThread, inProcess]);
  for (const isolated of [inThread, inProcess]) {
    const file = join(mkdtempSync(join(tmpdir(), "taskraft-outcomes-")), "deployed");
    const sent = await isolated.submit({ act: "contradict", file });
    await assert.rejects(sent.ask("add"), RequestRejected);
    await suspended(sent);
    writeFileSync(file, "");
    await sent.signal("end");
    await assert.rejects(sent.result(PATIENCE), /was rejected, but this replay answers it/);
  }
});

test("the reply of a failed saga is not compared", async (t) => {
  const booking = flow(async ({ nextRequest, saga, step, waitSignal }) => {
    const { answer, reject } = await nextRequest("book");
    await saga(async (onFailure) => {
      onFailure("undo", () => undefined);
      await Promise.all([step("book", () => setTimeout(50)).then(answer), step("pay", () => Promise.reject(new Permanent("declined")), {})]);
    }).catch(() => reject("declined"));
    await waitSignal("end");
  });
  inlined(t, [booking]);
  const sent = await booking.submit();
  await sent.signal("book");
  // The history of a first run whose answer came too late to be sent.
  const record = structuredClone(await sent.record());
  Object.assign(record.steps[0], { request_id: "id", answered: true, outcome: "REQUEST_REJECTED", outcome_binding: true });
  assert.equal((await replay(booking, record)).outcome, "pending");
});

test("a misused validator fails the attempt", async (t) => {
  const name = "n".repeat(120);
  const misuses: [(attempt: Attempt) => any, RegExp, string[]][] = [
    [() => undefined, /call validate once/, [`${"n".repeat(98)}~b62fc40f (validator accepted)`]], // the Python test has the same name
    [() => true, /returned a boolean/, []],
    [({ step }) => step("look", () => ""), /a replay skips/, []],
    [() => JSON.parse("{"), /SyntaxError/, []],
  ];
  for (const [check, error, markers] of misuses) {
    const misused = flow(async (attempt) => {
      const { validate } = await attempt.nextRequest(name);
      await validate(() => check(attempt));
      await validate(() => check(attempt));
    });
    const mode = inline([misused]);
    t.after(mode.close);
    const sent = await misused.submit();
    await assert.rejects(sent.ask(name, 1, { requestId: "id" }), NoAnswer);
    const record = await sent.record();
    mode.close();
    assert.match(record.error, error);
    assert.deepEqual(record.steps.slice(1).map((step: any) => step.name), markers);
  }
});

/** Sends random requests to a generated handler between random deployments, and returns whether the task has stopped. */
async function checkDeployments(seed: number): Promise<boolean> {
  let state = seed + 1;
  const between = (low: number, high: number): number => {
    state = (state * 48271) % 2147483647;
    return low + ((state >> 4) % (high - low + 1));
  };
  const alwaysValidates = seed % 2 === 1;
  const styles = Array.from({ length: between(1, 3) }, () => ["validates", "answers first", "acts first"][alwaysValidates ? 0 : between(0, 2)]);
  const code = { largest: 5, perRound: 6, declined: new Set<number>() }; // the steps of `declined` fail
  const policy = seed % 3 === 0 ? undefined : { maxAttempts: 1 };
  const effects: number[] = [];
  const account = task(`account-${seed}`, { maxAttempts: 1 }, (balance: number, { nextRequest, step, restart }) => {
    let handled = 0;
    const check = (amount: number) => (amount > code.largest || balance + amount < 0 ? "no" : undefined);
    const book = (number: number): void => {
      if (code.declined.has(number)) {
        throw policy ? new Error("declined") : new Permanent("declined");
      }
      effects.push(number);
    };
    const carryOut = async (style: string, request: IncomingRequest<{ number: number; amount: number }, unknown>): Promise<void> => {
      const { value, validate, answer, reject } = request;
      const accepted = style === "validates" ? await validate(({ amount }) => check(amount)) : !check(value.amount);
      if (!accepted) {
        return reject("no");
      }
      if (style === "answers first") {
        await answer(balance + value.amount);
      }
      try {
        const act = () => book(value.number);
        await (policy ? step(`book ${value.number}`, act, policy) : step(`book ${value.number}`, act));
      } catch {
        return await reject("declined");
      } finally {
        await step(`tidy ${value.number}`, () => undefined);
      }
      balance += value.amount;
      return answer(balance);
    };
    const branches = styles.map(async (style, branch) => {
      for (;;) {
        await carryOut(style!, await nextRequest(`branch ${branch}`));
        if (++handled >= code.perRound) {
          await restart(balance);
        }
      }
    });
    return Promise.all(branches);
  });

  const mode = inline([account]);
  try {
    const sent = await account.submit(0);
    const answered: number[] = [];
    let balance = 0;
    let lowered = false;
    const changesRules = seed % 4 > 0;
    for (let number = 0; number < 20; number++) {
      code.largest = between(1, 5) === 1 && changesRules ? between(1, 9) : code.largest;
      const perRound = between(1, 10) === 1 ? between(2, 9) : code.perRound;
      lowered ||= perRound < code.perRound;
      code.perRound = perRound;
      const amount = between(-6, 9);
      const branch = between(0, styles.length - 1);
      const keepsFailing = seed % 3 === 2;
      if (!keepsFailing) {
        code.declined.clear();
      }
      if (between(1, 3) === 1 && styles[branch] !== "answers first") {
        code.declined.add(number);
      }
      const answer = await sent.ask(`branch ${branch}`, { number, amount }).catch((e) => e);
      if (answer instanceof NoAnswer) {
        const { error } = await sent.record();
        assert.deepEqual(effects, answered, `seed ${seed}`);
        const mayFlip = changesRules && !alwaysValidates;
        assert.match(error, mayFlip ? /but this replay/ : /but this replay restarts before it/, `seed ${seed}`);
        assert.ok(lowered || mayFlip, `seed ${seed}`);
        return true;
      }
      if (!(answer instanceof RequestRejected)) {
        answered.push(number);
        balance += amount;
        assert.equal(answer, balance, `seed ${seed}`);
      }
      assert.deepEqual(effects, answered, `seed ${seed}`);
    }
    return false;
  } finally {
    mode.close();
  }
}

test("every effect agrees with its answer through deployments", async () => {
  const stopped = new Set<boolean>();
  for (let seed = 0; seed < (process.env.TIER === "all" ? 400 : 40); seed++) {
    stopped.add(await checkDeployments(seed));
  }
  assert.equal(stopped.size, 2);
});

test("an interrupted attempt leaves the request to the next", async (t) => {
  let tries = 0;
  const till = flow(
    async ({ nextRequest, step, signal }) => {
      const { answer, reject } = await nextRequest("pay");
      try {
        await step("charge", () => (++tries === 1 ? setTimeout(60_000, undefined, { signal }) : undefined));
        await answer("paid");
      } finally {
        await reject("not paid");
      }
    },
    { timeout: 1, maxAttempts: 2, backoff: [0.01, 0.01] },
  );
  served(t, [till]);
  const sent = await till.submit();
  assert.equal(await sent.ask("pay", null), "paid");
  await sent.result();
});

test("a restart warns of a request in hand", async (t) => {
  const hasty = task("hasty", async (restarted: boolean, { nextRequest, restart }) => {
    if (!restarted) {
      await nextRequest("pay");
      await restart(true);
    }
  });
  const lines: string[] = [];
  serve(t, [hasty], { log: (line) => void lines.push(line) });
  await assert.rejects((await hasty.submit(false)).ask("pay", null), NoAnswer);
  assert.match(lines.join("\n"), /restarts without answering the requests \["pay"\]/);
});
