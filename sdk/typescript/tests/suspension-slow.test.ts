/** Suspensions that take seconds: their timers, and isolates. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Parked } from "taskraft";
import { TIMES } from "../dist/workflow/times.js";
import { flow, handMade, park, PATIENCE, serve, useMaster } from "./flows.js";
import { isolatedLatecomers, isolatedLoops } from "./looping.js";
import { until } from "./mocks.js";

useMaster();
Object.assign(TIMES, { firstRun: 0.5, secondRun: 8, grace: 3 });

const outlastTimer = (): Promise<void> => setTimeout(1000 * (TIMES.firstRun + TIMES.grace + 1));

describe("timers", { concurrency: true }, () => {
  for (const maxKept of [0, 1]) {
    test(`a waiting workflow starts once, with maxKept ${maxKept}`, async (t) => {
      const waiting = flow(({ waitSignal }) => handMade(waitSignal("never")));
      serve(t, [waiting], { maxKept });
      const sent = [await park(waiting), await park(waiting)];
      await outlastTimer();
      assert.deepEqual(await Promise.all(sent.map(async (one) => (await one.get()).attempts)), [1, 1]);
    });

    test(`I/O that ends after its handler has settled continues, with maxKept ${maxKept}`, async (t) => {
      const io = outlastTimer();
      const slow = flow(({ number, waitSignal }) => Promise.race([waitSignal("never"), io.then(() => number)]));
      serve(t, [slow], { maxKept });
      assert.equal(await slow.run(undefined, PATIENCE), 2);
    });
  }

  for (const [what, waits, seconds] of [["a long wait", 1, 1.5], ["a loop of short waits", 10, 0.15]] as const) {
    test(`the code before ${what} runs again`, async (t) => {
      const waiting = flow(async ({ number, sleep }) => {
        for (let i = 0; i < waits; i++) {
          await sleep(`nap ${i}`, seconds);
        }
        return number;
      });
      serve(t, [waiting]);
      assert.notEqual(await waiting.run(undefined, PATIENCE), 1);
    });
  }

  test("a worker with middleware drops a handler that has settled", async (t) => {
    let dropped = false;
    const waiting = flow(({ waitSignal }) => waitSignal("go"));
    serve(t, [waiting], { middleware: [(_input, _attempt, next) => next().catch((e) => (dropped = e instanceof Parked))] });
    const sent = await waiting.submit();
    await until(() => dropped, "the handler is dropped");
    await sent.signal("go", 1);
    assert.equal(await sent.result(PATIENCE), 1);
  });

  test("a task is replayed if its worker stops before the handler has settled", async (t) => {
    const slow = flow(({ number, waitSignal }) => Promise.race([waitSignal("never"), new Promise((resolve) => number > 1 && resolve("done"))]));
    const first = serve(t, [slow]);
    const stopped = new Promise((resolve) => first.on("suspended", () => resolve(first.stop())));
    const sent = await slow.submit();
    await stopped;
    serve(t, [slow]);
    assert.equal(await sent.result(PATIENCE), "done");
  });

  test("a handler passes a step that was removed from its code, before its timeout", async (t) => {
    const changed = flow(async ({ number, sleep, step }) => {
      await (number === 1 ? step("old", () => 0).then(() => sleep("nap", 0)) : handMade(sleep("nap", 0)));
      return step("new", () => 1);
    }, { timeout: 9 });
    serve(t, [changed], { maxKept: 0 });
    assert.equal(await changed.run(undefined, PATIENCE), 1);
  });
});

test("second runs that are postponed for several rounds all finish", async (t) => {
  const times = { ...TIMES };
  t.after(() => Object.assign(TIMES, times));
  Object.assign(TIMES, { secondRun: 1, grace: 0.3, stall: 0.05, check: 0.1 });
  const count = 10;
  const slow = flow(({ waitSignal }) => Promise.race([waitSignal("never"), setTimeout(300)]));
  serve(t, [slow], { maxKept: 0, slots: 2 });
  const sent = await Promise.all(Array.from({ length: count }, () => slow.submit()));
  for (const one of sent) {
    await one.result(PATIENCE);
    const { attempts } = await one.get();
    assert.ok(attempts <= count + 2, `${attempts} attempts`); // each round finishes at least one task
  }
});

for (const late of isolatedLatecomers) {
  test(`${late.kind}: a dropped handler causes a second run`, async (t) => {
    serve(t, [late], { maxKept: 0 });
    assert.equal(await late.run(undefined, PATIENCE), "done");
  });
}

for (const looping of isolatedLoops) {
  test(`a handler in a ${looping.kind} is kept alive`, async (t) => {
    const { lines } = serve(t, [looping], { slots: 1 });
    const sent = await looping.submit();
    await sent.signal("spare");
    assert.ok((await sent.result(PATIENCE)) > 1);
    assert.match(lines.join("\n"), /step "last": RangeError: too far.*without receiving the signals \["spare"\]/s);
    assert.ok((await sent.get()).steps.find(({ name }) => name === "spare")!.unreceived);
  });
}
