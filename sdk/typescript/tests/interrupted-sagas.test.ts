/** Sagas that disturb each other, and steps of sagas that a shutdown cuts off: each effect stays or is undone once. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, type OnFailure, Permanent, type Submitted, TaskCancelled, TaskDead, type Wait } from "taskraft";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

const RETRIED = { maxAttempts: 5, backoff: [0.001, 0.001] } as const;
const MODES = { kept: {}, replayed: { maxKept: 0 } };

/** The effects of one workflow, and the events by which its branches order themselves. */
class Shop {
  readonly effects: string[] = [];
  readonly #events = new Set<string>();
  /** By compensation: how many more calls fail with a retryable error. */
  readonly outages = new Map<string, number>();

  step({ step }: Attempt, name: string): Promise<number> {
    return step(name, () => this.effects.push(name));
  }

  /** Starts a saga that has an effect, adds its compensation, and continues with `rest`. */
  saga(attempt: Attempt, name: string, rest: () => unknown): Wait<unknown> {
    return attempt.saga(async (onFailure) => {
      await this.step(attempt, name);
      onFailure(`undo ${name}`, () => this.undo(name));
      return rest();
    });
  }

  undo(name: string): void {
    const outages = this.outages.get(name) ?? 0;
    if (outages > 0) {
      this.outages.set(name, outages - 1);
      throw new Error(`cannot undo ${name} now`);
    }
    this.effects.push(`undo ${name}`);
  }

  note(event: string): void {
    this.#events.add(event);
  }

  has(event: string): boolean {
    return this.#events.has(event);
  }

  /** Resolves once an event or an effect has happened. */
  after(event: string): Promise<void> {
    return until(() => this.#events.has(event) || this.effects.includes(event), event, 10);
  }
}

type Handler = (attempt: Attempt, shop: Shop) => Promise<unknown>;

const soldOut = (): Promise<never> => Promise.reject(new Permanent("sold out"));
const ignore = (): undefined => undefined;

/** Hides a wait from the combinator that gets the returned promise. */
const hidden = async (wait: Promise<unknown>): Promise<unknown[]> => [await wait];

function waitsFor(sent: Submitted<unknown>, name: string): Promise<void> {
  const isWaiting = async (): Promise<boolean> => {
    const { state, waits, error } = await sent.get();
    assert.notEqual(state, "DEAD", error);
    return state === "SCHEDULED" && waits.some((wait) => wait.name === name);
  };
  return until(isWaiting, `the wait for ${name}`);
}

interface Story {
  handler: Handler;
  outages?: Record<string, number>;
  /** Whether the task is cancelled while it waits for "approve". Otherwise it succeeds. */
  isCancelled?: boolean;
  /** Whether parallel branches leave the order of the effects open. */
  isUnordered?: boolean;
  effects: string[];
}

/** Runs a saga that adds its second compensation after a wait, and then fails once `ready` has ended. */
function failingAfterWait(a: Attempt, shop: Shop, name: string, ready: () => unknown): Wait<unknown> {
  return a.saga(async (onFailure) => {
    onFailure(`close ${name}`, () => shop.undo(`open ${name}`));
    await a.sleep(`pause ${name}`, 0);
    await a.waitSignal(`veto ${name}`, { timeout: 0.001 }).catch(ignore);
    await shop.step(a, name);
    onFailure(`undo ${name}`, () => shop.undo(name));
    await ready();
    await soldOut();
  });
}

/** Lets a saga's branch lose a race, and awaits the saga after another step. */
async function besideLoser(a: Attempt, shop: Shop, isCharging: boolean): Promise<void> {
  const paying = a.saga(async (onFailure) => {
    await a.step("charge", async () => {
      shop.effects.push("charge");
      await (isCharging && shop.after("invoice"));
    });
    onFailure("undo charge", () => shop.undo("charge"));
    shop.note("charged");
    await a.sleep("hold", 0);
  });
  await Promise.race([hidden(paying), a.step("rival", () => shop.after(isCharging ? "charge" : "charged"))]);
  await shop.step(a, "invoice");
  await paying;
}

const stories: Record<string, Story> = {
  "a cancelled saga does not undo an inner saga that has completed, also in its retry": {
    handler: (a, shop) => shop.saga(a, "reserve", () => shop.saga(a, "charge", ignore).then(() => a.waitSignal("approve"))),
    outages: { reserve: 1 },
    isCancelled: true,
    effects: ["reserve", "charge", "undo reserve"],
  },
  "a lost saga does not undo an inner saga that has completed": {
    handler: (a, shop) => {
      const reserving = shop.saga(a, "reserve", () => shop.saga(a, "charge", ignore).then(() => (shop.note("paid"), a.waitSignal("never"))));
      return Promise.race([reserving, a.step("rival", () => shop.after("paid"))]);
    },
    outages: { reserve: 1 },
    effects: ["reserve", "charge", "undo reserve"],
  },
  "a failed saga undoes only its own compensation for an inner saga that has completed": {
    handler: (a, shop) =>
      a
        .saga(async (onFailure) => {
          await shop.saga(a, "charge", () => a.sleep("hold", 0));
          onFailure("undo payment", () => shop.undo("payment"));
          await soldOut();
        })
        .catch(ignore),
    outages: { payment: 1 },
    effects: ["charge", "undo payment"],
  },
  "a failed saga undoes an inner saga once if it overtakes its last step": {
    handler: (a, shop) =>
      a
        .saga((onFailure) => {
          const pay = async (): Promise<void> => {
            await a.saga(async (onInnerFailure) => {
              await a.step("charge", () => (shop.effects.push("charge"), shop.after("failure")));
              onInnerFailure("undo charge", () => shop.undo("charge"));
            });
            onFailure("undo payment", () => shop.undo("charge"));
          };
          return Promise.all([pay(), a.step("rival", () => shop.after("charge").then(soldOut))]).finally(() => shop.note("failure"));
        })
        .catch(ignore),
    outages: { charge: 1 },
    effects: ["charge", "undo charge"],
  },
  "an outer saga compensates after the retried compensation of a failed inner saga": {
    handler: (a, shop) => shop.saga(a, "reserve", () => shop.saga(a, "charge", soldOut)).catch(ignore),
    outages: { charge: 2, reserve: 1 },
    effects: ["reserve", "charge", "undo charge", "undo reserve"],
  },
  "a cancelled outer saga compensates after the retried compensation of an inner saga": {
    handler: (a, shop) => shop.saga(a, "reserve", () => shop.saga(a, "charge", () => a.waitSignal("approve"))),
    outages: { charge: 2 },
    isCancelled: true,
    effects: ["reserve", "charge", "undo charge", "undo reserve"],
  },
  "an outer saga that is left open compensates after the retried compensation of an inner saga": {
    handler: (a, shop) => {
      const reserving = shop.saga(a, "reserve", () => shop.saga(a, "charge", () => (shop.note("paid"), a.waitSignal("never"))));
      return Promise.race([hidden(reserving), a.step("rival", () => shop.after("paid"))]).then(() => a.sleep("pause", 0));
    },
    outages: { charge: 2 },
    effects: ["reserve", "charge", "undo charge", "undo reserve"],
  },
  "two failed sagas replay their waits, and run all compensations": {
    handler: (a, shop) =>
      Promise.allSettled([
        failingAfterWait(a, shop, "room", () => a.step("wait for car", () => shop.after("car"))),
        failingAfterWait(a, shop, "car", () => a.step("wait for room", () => shop.after("room"))),
      ]),
    outages: { room: 2, car: 2 },
    isUnordered: true,
    effects: ["room", "car", "undo room", "undo open room", "undo car", "undo open car"],
  },
  "a failed saga replays the waits of a failed inner saga": {
    handler: (a, shop) => failingAfterWait(a, shop, "room", () => failingAfterWait(a, shop, "car", ignore)).catch(ignore),
    outages: { room: 1, car: 1 },
    effects: ["room", "car", "undo car", "undo open car", "undo room", "undo open room"],
  },
  "a saga beside the loser of a race stays if its step is running": {
    handler: (a, shop) => besideLoser(a, shop, true),
    effects: ["charge", "invoice"],
  },
  "a saga beside the loser of a race stays if it is waiting": {
    handler: (a, shop) => besideLoser(a, shop, false),
    effects: ["charge", "invoice"],
  },
};

for (const [mode, options] of Object.entries(MODES)) {
  for (const [name, { handler, outages = {}, isCancelled, isUnordered, effects }] of Object.entries(stories)) {
    test(`${name}, ${mode}`, async (t) => {
      const shop = new Shop();
      Object.entries(outages).forEach(([effect, count]) => shop.outages.set(effect, count));
      const order = flow((attempt) => handler(attempt, shop).then(() => attempt.sleep("replay", 0)), RETRIED);
      serve(t, [order], options);
      const sent = await order.submit();
      if (isCancelled) {
        await waitsFor(sent, "approve");
        await sent.cancel();
        await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      } else {
        await sent.result(PATIENCE);
      }
      const arrange = (list: string[]): string[] => (isUnordered ? list.toSorted() : list);
      assert.deepEqual(arrange(shop.effects), arrange(effects));
    });
  }
}

test("a saga that has continued after an inner saga's failed compensation undoes its later steps in a retry", async (t) => {
  const shop = new Shop();
  shop.outages.set("ship", 1);
  const handler = (a: Attempt): Promise<unknown> =>
    a.saga(async (onFailure) => {
      onFailure("undo reserve", () => shop.undo("reserve"));
      await a.saga((onInnerFailure) => (onInnerFailure("refund", soldOut), soldOut())).catch(ignore);
      await shop.step(a, "ship");
      onFailure("undo ship", () => shop.undo("ship"));
      await soldOut();
    });
  const order = flow(handler, RETRIED);
  serve(t, [order]);
  await assert.rejects(order.run(undefined, PATIENCE), /sold out/);
  assert.deepEqual(shop.effects, ["ship", "undo ship", "undo reserve"]);
});

/** Runs a saga that charges and then calls `confirm` in its last step. */
function confirmedCharge(a: Attempt, shop: Shop, confirm: () => unknown = ignore): Wait<unknown> {
  return shop.saga(a, "charge", () => a.step("confirm", confirm));
}

/** Adds the compensation for a payment that has completed. */
const addRefund = (shop: Shop, onFailure: OnFailure): void => onFailure("undo payment", () => shop.undo("charge"));

/** Handlers that add a compensation of their own when the saga `pay` has completed. */
const payers: Record<string, (a: Attempt, shop: Shop, pay: () => Promise<unknown>) => Promise<unknown>> = {
  "is inside a saga": (a, shop, pay) => a.saga((onFailure) => pay().then(() => (addRefund(shop, onFailure), shop.step(a, "ship")))),
  "is the last work of an outer saga": (a, shop, pay) => a.saga((onFailure) => pay().then(() => addRefund(shop, onFailure))),
  "is in a race": (a, shop, pay) => a.saga((onFailure) => Promise.race([pay(), a.waitSignal("never")]).then(() => addRefund(shop, onFailure))),
  "runs beside a sleep": (a, shop, pay) => a.saga((onFailure) => Promise.all([pay().then(() => addRefund(shop, onFailure)), a.sleep("cool", "1h")])),
  "precedes another saga": (a, shop, pay) => pay().then(() => a.saga((onFailure) => (addRefund(shop, onFailure), shop.step(a, "ship")))),
};

for (const [where, payer] of Object.entries(payers)) {
  for (const isCutOff of [false, true]) {
    test(`a saga that ${where} is undone once if the task is cancelled ${isCutOff ? "after a shutdown " : ""}in its last step`, async (t) => {
      const shop = new Shop();
      const confirm = ({ signal }: Attempt): Promise<void> => {
        shop.note("confirming");
        return isCutOff && !shop.has("cancelled") ? setTimeout(600_000, undefined, { signal }) : shop.after("cancelled");
      };
      const order = flow((a) => payer(a, shop, () => confirmedCharge(a, shop, () => confirm(a))), RETRIED);
      shop.outages.set("charge", Number(isCutOff));
      const first = serve(t, [order], { drainTimeout: 0.01 });
      const sent = await order.submit();
      await shop.after("confirming");
      if (isCutOff) {
        await first.stop();
      }
      await sent.cancel();
      shop.note("cancelled");
      serve(t, [order]);
      await assert.rejects(sent.result(PATIENCE), TaskCancelled);
      assert.deepEqual(shop.effects, ["charge", "undo charge"]);
    });
  }
}

/** Starts a saga that fails. Its refund fails permanently until the test has noted "healed". */
function declinedCard(a: Attempt, shop: Shop): Wait<unknown> {
  const refund = (): unknown => (shop.has("healed") ? shop.undo("card") : Promise.reject(new Permanent("the bank refuses")));
  return a.saga((onFailure) => (onFailure("refund", refund), soldOut()));
}

/** Ways to pay with a saga that completes, although a compensation has failed permanently. */
const fallbacks: Record<string, (a: Attempt, shop: Shop) => Promise<unknown>> = {
  before: (a, shop) => declinedCard(a, shop).catch(() => confirmedCharge(a, shop)),
  inside: (a, shop) => shop.saga(a, "charge", () => declinedCard(a, shop).catch(ignore)),
};

for (const [where, pay] of Object.entries(fallbacks)) {
  for (const action of ["cancel", "retry"] as const) {
    test(`a ${action} undoes a completed inner saga once if it repeats a compensation ${where} that saga`, async (t) => {
      const shop = new Shop();
      const handler = (a: Attempt): Promise<unknown> =>
        a.saga(async (onFailure) => {
          onFailure("release", () => shop.undo("reserve"));
          await pay(a, shop);
          addRefund(shop, onFailure);
          await shop.step(a, "ship");
          onFailure("undo ship", () => shop.undo("ship"));
          await (action === "retry" && soldOut());
        });
      const order = flow(handler);
      serve(t, [order]);
      const sent = await order.submit();
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      shop.note("healed");
      await sent[action]();
      await assert.rejects(sent.result(PATIENCE), action === "cancel" ? TaskCancelled : TaskDead);
      assert.deepEqual(shop.effects.toSorted(), ["charge", "ship", "undo card", "undo charge", "undo reserve", "undo ship"]);
    });
  }
}

for (const isCaught of [false, true]) {
  test(`a task's error names the ${isCaught ? "caught " : ""}failure of an inner saga's compensation until a retry cures it`, async (t) => {
    const shop = new Shop();
    const order = flow((a) => shop.saga(a, "reserve", () => (isCaught ? declinedCard(a, shop).catch(soldOut) : declinedCard(a, shop))));
    serve(t, [order]);
    const sent = await order.submit();
    const countFailures = async (): Promise<number> => {
      await assert.rejects(sent.result(PATIENCE), TaskDead);
      return (await sent.get()).error.split('compensation "refund" failed: the bank refuses').length - 1;
    };
    assert.equal(await countFailures(), 1);
    await sent.retry();
    assert.equal(await countFailures(), 1);
    shop.note("healed");
    await sent.retry();
    assert.equal(await countFailures(), 0);
    assert.deepEqual(shop.effects, ["reserve", "undo reserve", "undo card"]);
  });
}

/** Starts a saga that fails. Its refund fails permanently once the event "gone" has happened. */
function refusedRefund(a: Attempt, shop: Shop): Wait<unknown> {
  return a.saga(async (onFailure) => {
    onFailure("refund", async () => {
      shop.note("refunding");
      await shop.after("gone");
      throw new Permanent("the bank refuses");
    });
    await soldOut();
  });
}

const duringRefund = (a: Attempt, shop: Shop): Promise<void> => shop.after("refunding").then(() => a.step("rival", ignore));

/** Handlers that stop awaiting a failed saga while it compensates. */
const departures: Record<string, Handler> = {
  "loses a race": (a, shop) => Promise.race([refusedRefund(a, shop), duringRefund(a, shop)]).then(() => (shop.note("gone"), shop.step(a, "invoice"))),
  "is in a Promise.all that fails": (a, shop) => Promise.all([refusedRefund(a, shop), duringRefund(a, shop).then(soldOut)]).catch(() => shop.note("gone")),
  "is cancelled": async (a, shop) => {
    const paying = refusedRefund(a, shop);
    await duringRefund(a, shop);
    paying.cancel();
    shop.note("gone");
    await shop.step(a, "invoice");
  },
  "is left behind by the handler": (a, shop) => Promise.race([hidden(refusedRefund(a, shop)), duringRefund(a, shop)]).then(() => shop.note("gone")),
  "is hidden from the race that it loses": async (a, shop) => {
    const paying = hidden(refusedRefund(a, shop));
    await Promise.race([paying, duringRefund(a, shop)]);
    shop.note("gone");
    await paying.catch(ignore);
  },
  "is inside a saga that fails": (a, shop) =>
    a.saga(() => Promise.all([hidden(refusedRefund(a, shop)), duringRefund(a, shop).then(soldOut)]).finally(() => shop.note("gone"))),
};

for (const [how, handler] of Object.entries(departures)) {
  test(`a compensation's permanent error stops the task if its saga ${how} meanwhile`, async (t) => {
    const shop = new Shop();
    const order = flow((attempt) => handler(attempt, shop));
    serve(t, [order]);
    await assert.rejects(order.run(undefined, PATIENCE), (e) => e instanceof TaskDead && e.error.split('compensation "refund" failed: the bank refuses').length === 2);
    assert.deepEqual(shop.effects, []);
  });
}

for (const ending of ["return", "restart", "cancel"]) {
  test(`a handler cannot hide a failed compensation behind a ${ending}`, async (t) => {
    const shop = new Shop();
    let [isRefused, isRestarted] = [true, false];
    const handler = async (a: Attempt): Promise<void> => {
      if (isRestarted) {
        return;
      }
      const refund = (): unknown => (isRefused ? Promise.reject(new Permanent("the bank refuses")) : shop.undo("charge"));
      await a.saga((onFailure) => (onFailure("refund", refund), soldOut())).catch(ignore);
      await shop.step(a, "apologize");
      if (ending === "restart") {
        isRestarted = !isRefused;
        await a.restart(undefined);
      } else if (ending === "cancel") {
        await shop.saga(a, "book", () => a.waitSignal("approve"));
      }
    };
    const order = flow(handler);
    serve(t, [order]);
    const sent = await order.submit();
    if (ending === "cancel") {
      await waitsFor(sent, "approve");
      await sent.cancel();
    }
    await assert.rejects(sent.result(PATIENCE), (e) => e instanceof TaskDead && e.error.includes('compensation "refund" failed: the bank refuses'));
    isRefused = false;
    await sent.retry();
    await (ending === "cancel" ? assert.rejects(sent.result(PATIENCE), TaskCancelled) : sent.result(PATIENCE));
    assert.deepEqual(shop.effects.filter((effect) => !effect.includes("book")), ["apologize", "undo charge"]);
  });
}

/** Runs a step that has its effect, and whose first call lasts until a shutdown cuts it off. */
function slowCharge(a: Attempt, shop: Shop): Promise<unknown> {
  return a.step("charge", () => {
    const isFirst = !shop.effects.includes("charge");
    shop.effects.push("charge");
    return setTimeout(isFirst ? 600_000 : 0, undefined, { signal: a.signal });
  });
}

const chargeWithRefund = (a: Attempt, shop: Shop, onFailure: OnFailure): Promise<void> =>
  slowCharge(a, shop).then(() => onFailure("undo charge", () => shop.undo("charge")));

const paying = (a: Attempt, shop: Shop): Wait<unknown> =>
  a.saga(async (onFailure) => {
    await slowCharge(a, shop);
    onFailure("undo charge", () => shop.undo("charge"));
    await a.waitSignal("never");
  });

const failingRival = (a: Attempt, shop: Shop): Promise<unknown> => a.step("rival", () => shop.after("charge").then(soldOut));

/** Lets a saga lose a race while its step is running. That step fails without a record, before or after the handler continues. */
async function afterFailedLoser(a: Attempt, shop: Shop, failsFirst: boolean): Promise<void> {
  const book = async (): Promise<void> => {
    shop.note("booking");
    await shop.after("lost");
    shop.note("outage");
    throw new Error("an outage");
  };
  await Promise.race([a.saga(() => a.step("book", book)), a.step("rival", () => shop.after("booking"))]);
  shop.note("lost");
  if (failsFirst) {
    await shop.after("outage");
  }
  await a.step("prepare", ignore);
  shop.note("ready");
  await Promise.race([paying(a, shop), a.sleep("limit", 0)]);
}

/** Handlers whose charge is cut off after the event "ready". */
const cutOff: Record<string, Handler> = {
  "its saga outlives a failed Promise.all": async (a, shop) => {
    await Promise.all([paying(a, shop), failingRival(a, shop)]).catch(() => shop.note("ready"));
    await a.sleep("next", 0);
  },
  "its saga outlives a failed Promise.all in an async function": async (a, shop) => {
    await Promise.all([hidden(paying(a, shop)), failingRival(a, shop)]).catch(ignore);
    await a.step("log", ignore);
    shop.note("ready");
    await a.sleep("next", 0);
  },
  "its async function outlives a failed Promise.all inside the saga": (a, shop) =>
    a.saga(async (onFailure) => {
      const pay = async (): Promise<void> => {
        await slowCharge(a, shop);
        onFailure("undo charge", () => shop.undo("charge"));
      };
      await Promise.all([pay(), failingRival(a, shop)]).catch(ignore);
      await a.step("log", ignore);
      shop.note("ready");
      await a.sleep("next", 0);
      await soldOut();
    }),
  "its callback outlives a failed Promise.all inside the saga": (a, shop) =>
    a.saga(async (onFailure) => {
      await Promise.all([chargeWithRefund(a, shop, onFailure), failingRival(a, shop)]).catch(ignore);
      await a.step("log", ignore);
      shop.note("ready");
      await a.sleep("next", 0);
      await soldOut();
    }),
  "its callback outlives a failed Promise.all, and the saga fails later": (a, shop) =>
    a.saga(async (onFailure) => {
      await Promise.all([chargeWithRefund(a, shop, onFailure), failingRival(a, shop)]).catch(ignore);
      await a.step("ship", soldOut).finally(() => shop.note("ready"));
    }),
  "its saga has failed, and I/O keeps another branch from its open wait": (a, shop) => {
    let hasFailed = false;
    const approve = async (): Promise<unknown> => {
      if (shop.effects.length > 0) {
        await until(() => hasFailed, "the failure in the replay");
        await setTimeout(50); // the I/O that the saga must outlast
      }
      return a.waitSignal("approve");
    };
    const failing = a.saga(async (onFailure) => {
      await a.sleep("open the wait", 0);
      await Promise.all([chargeWithRefund(a, shop, onFailure), failingRival(a, shop)]).catch(ignore);
      hasFailed = true;
      shop.note("ready");
      await soldOut();
    });
    return Promise.all([approve(), failing]);
  },
  "a loser's step has failed before the handler continued": (a, shop) => afterFailedLoser(a, shop, true),
  "a loser's step has failed after the handler continued": (a, shop) => afterFailedLoser(a, shop, false),
};

for (const [when, handler] of Object.entries(cutOff)) {
  for (const isCancelled of [false, true]) {
    test(`a step that was cut off is repeated and undone if ${when}${isCancelled ? ", after a cancellation" : ""}`, async (t) => {
      const shop = new Shop();
      const order = flow((attempt) => handler(attempt, shop));
      const first = serve(t, [order], { drainTimeout: 0.01 });
      const sent = await order.submit();
      await Promise.all([shop.after("charge"), shop.after("ready")]);
      await first.stop();
      if (isCancelled) {
        await sent.cancel();
      }
      serve(t, [order]);
      await sent.result(PATIENCE).catch((e: unknown) => assert.ok(e instanceof TaskCancelled || (e instanceof TaskDead && e.error.includes("sold out")), String(e)));
      assert.deepEqual(shop.effects, ["charge", "charge", "undo charge"]);
    });
  }
}
