/** A saga that ends lets its running child tasks finish, and compensates those that succeed. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, client, Permanent, type Wait } from "taskraft";
import { flow, PATIENCE, serve, useMaster } from "./flows.js";
import { until } from "./mocks.js";

useMaster();

/** Is a slow request of a child task, which fails if the child has been interrupted meanwhile. */
async function respondAfterSagaEnds({ task, signal }: Attempt, milliseconds: number): Promise<void> {
  const parent = client().task((await client().task(task).get()).caller);
  const hasEnded = async (): Promise<boolean> => {
    const { compensating, steps } = await parent.get();
    return compensating || steps.some(({ name }) => name === "approve");
  };
  await until(hasEnded, "the end of the saga");
  await setTimeout(milliseconds, undefined, { signal });
}

type BookAll = (sibling: () => Promise<unknown>) => Wait<unknown>;

const decline = (a: Attempt): Promise<never> => a.waitSignal("approve").then(() => Promise.reject(new Permanent("declined")));

const endings: Record<string, [string, (a: Attempt, bookAll: BookAll) => Promise<unknown>]> = {
  "is cancelled": ["CANCELLED", (a, bookAll) => bookAll(() => a.waitSignal("never"))],
  fails: ["DEAD", (a, bookAll) => bookAll(() => decline(a))],
  "fails in an inner saga": ["DEAD", (a, bookAll) => bookAll(() => a.saga((onFailure) => (onFailure("inner", () => undefined), decline(a))))],
  "loses a race": ["SUCCEEDED", (a, bookAll) => Promise.race([bookAll(() => a.waitSignal("never")), a.waitSignal("approve")])],
  "is cancelled by the handler": [
    "SUCCEEDED",
    async (a, bookAll) => {
      const saga = bookAll(() => a.waitSignal("never"));
      await a.waitSignal("approve");
      saga.cancel();
    },
  ],
  "is left behind": [
    "SUCCEEDED",
    async (a, bookAll) => {
      void bookAll(() => a.waitSignal("never"));
      await a.waitSignal("approve");
    },
  ],
};

for (const [ending, [state, handler]] of Object.entries(endings)) {
  for (const [mode, fillers] of Object.entries({ replayed: 0, kept: 25 })) {
    test(`a saga that ${ending} undoes the children that were running, ${mode}`, async (t) => {
      const effects: string[] = [];
      const children = {
        quick: flow((a) => (effects.push("book"), respondAfterSagaEnds(a, 100))),
        slow: flow((a) => (effects.push("book"), respondAfterSagaEnds(a, 400))),
        failing: flow((a) => respondAfterSagaEnds(a, 100).then(() => Promise.reject(new Error("no route"))), { maxAttempts: 3 }),
      };
      const trip = flow(async (a) => {
        for (let i = 0; i < fillers; i++) {
          await a.step(`filler ${i}`, () => i);
        }
        await a.sleep("filled", 0.01);
        await handler(a, (sibling) =>
          a.saga((onFailure) => {
            const book = (name: string, child: typeof children.quick): Promise<void> =>
              a.callTask(name, child.call()).then(() => onFailure(`undo ${name}`, () => effects.push("undo")));
            return Promise.all([...Object.entries(children).map(([name, child]) => book(name, child)), sibling()]);
          }),
        );
      });
      serve(t, [trip, ...Object.values(children)], { slots: 8 });
      const sent = await trip.submit();
      await until(() => effects.length === 2, "the bookings");
      await (state === "CANCELLED" ? sent.cancel() : sent.signal("approve"));
      await sent.result(PATIENCE).catch(() => undefined);
      assert.equal((await sent.get()).state, state);
      assert.deepEqual(effects, ["book", "book", "undo", "undo"]);
    });
  }
}

for (const how of ["loses a race", "is cancelled by the handler"]) {
  test(`a child that ${how} inside a saga is interrupted`, async (t) => {
    const effects: string[] = [];
    const slow = flow(({ signal }) => (effects.push("began"), once(signal, "abort").then(() => signal.throwIfAborted())));
    const trip = flow((a) =>
      a.saga(async (onFailure) => {
        onFailure("refund", () => effects.push("refund"));
        const child = a.callTask("slow", slow.call());
        await (how === "loses a race" ? Promise.race([child, a.waitSignal("give up")]) : a.waitSignal("give up").then(() => child.cancel()));
        throw new Permanent("too slow");
      }),
    );
    serve(t, [trip, slow]);
    const sent = await trip.submit();
    await until(() => effects.length > 0, "the child");
    await sent.signal("give up");
    await assert.rejects(sent.result(PATIENCE), /too slow/);
    assert.deepEqual(effects, ["began", "refund"]);
  });
}

test("a cancelled saga undoes a child that has succeeded beside a waiting one", async (t) => {
  const effects: string[] = [];
  const stock = flow(() => void effects.push("book"));
  const ship = flow((a) => a.waitSignal("never"));
  const order = flow((a) =>
    a.saga(async (onFailure) => {
      const [, booked] = await Promise.allSettled([a.callTask("ship", ship.call()), a.callTask("stock", stock.call())]);
      if (booked.status === "fulfilled") {
        onFailure("undo", () => effects.push("undo"));
      }
    }),
  );
  serve(t, [order, stock, ship], { slots: 3 });
  const sent = await order.submit();
  await until(async () => (await sent.get()).steps.some(({ name }) => name === "stock"), "the first child");
  await sent.cancel();
  await sent.result(PATIENCE).catch(() => undefined);
  assert.deepEqual([(await sent.get()).state, effects], ["CANCELLED", ["book", "undo"]]);
});

async function cancelParent({ task }: Attempt): Promise<void> {
  await client().task((await client().task(task).get()).caller).cancel();
}

async function outlastCancellation(a: Attempt): Promise<void> {
  if (a.number === 1) {
    await Promise.all([once(a.signal, "abort"), cancelParent(a)]);
  }
}

type Charge = (name: string) => Promise<unknown>;

const closedSagas: Record<string, [string, string[], (a: Attempt, charge: Charge) => Promise<unknown>]> = {
  "during the next step": [
    "SUCCEEDED",
    ["charge a", "undo"],
    async (a, charge) => {
      await charge("a");
      await Promise.race([a.step("mail", () => cancelParent(a)), setTimeout(60_000, undefined, { ref: false })]);
    },
  ],
  "before the next step": [
    "CANCELLED",
    ["charge a", "charge b", "refund b"],
    async (a, charge) => {
      await charge("a");
      await charge("b");
      await outlastCancellation(a);
      await a.step("mail", () => undefined);
    },
  ],
  "after a step of another branch": [
    "DEAD",
    ["charge a"],
    async (a, charge) => {
      const charged = charge("a");
      await Promise.all([charged, a.step("ship", () => charged)]);
      await outlastCancellation(a);
    },
  ],
};

for (const [moment, [state, wanted, handler]] of Object.entries(closedSagas)) {
  test(`a child whose saga has closed is undone once, or says why not: cancelled ${moment}`, async (t) => {
    const effects: string[] = [];
    const child = flow((a) =>
      handler(a, (name) =>
        a.saga(async (onFailure) => {
          await a.step(`charge ${name}`, () => effects.push(`charge ${name}`));
          onFailure(`refund ${name}`, () => effects.push(`refund ${name}`));
        }),
      ),
    );
    const order = flow((a) => a.saga((onFailure) => a.callTask("child", child.call()).then(() => onFailure("undo", () => effects.push("undo")))));
    serve(t, [order, child], { slots: 2 });
    const sent = await order.submit();
    await sent.result(PATIENCE).catch(() => undefined);
    const record = await sent.get();
    const ended = await client().task(record.steps.find(({ name }) => name === "child")!.task).get();
    assert.deepEqual([record.state, ended.state, effects], ["CANCELLED", state, wanted]);
    if (state === "DEAD") {
      assert.match(ended.error, /"ship" had ended, so nothing has undone its work/);
    }
  });
}
