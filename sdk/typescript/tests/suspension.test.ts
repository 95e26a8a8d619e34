/** The suspension rule, the limits on kept handlers, and the checks of child calls. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Attempt, type Middleware, Parked, Permanent, task } from "taskraft";
import { inline } from "taskraft/testing";
import { TIMES } from "../dist/workflow/times.js";
import { flow, newKeys, outputOf, park, PATIENCE, serve, useMaster } from "./flows.js";
import { echo, limiter } from "./generated.js";
import { until } from "./mocks.js";

useMaster();
Object.assign(TIMES, { firstRun: 300, check: 0.02 }); // no timer comes to a test's rescue

describe("second runs", { concurrency: true }, () => {
  for (const how of ["evicted", "never kept", "too large", "with needs"]) {
    test(`I/O beside a wait finishes in a handler that is ${how}`, async (t) => {
      let runs = 0;
      let answered = false;
      const handler = ({ step, waitSignal }: Attempt): Promise<unknown> => {
        runs++;
        const io = until(() => answered, "the answer").then(() => setTimeout(20));
        return Promise.race([step("first", () => 0).then(() => waitSignal("never")), io.then(() => step("work", () => "done"))]);
      };
      const slow = flow(handler, how === "with needs" ? { needs: { gpu: 1 } } : {});
      const other = flow(({ waitSignal }) => waitSignal("never"));
      serve(t, [slow, other], { maxKept: how === "never kept" ? 0 : 1, maxKeptBytes: how === "too large" ? 1 : 1000, has: { gpu: 1 } });
      const sent = await park(slow);
      if (how === "evicted") {
        await park(other);
      }
      answered = true;
      assert.deepEqual([await sent.result(PATIENCE), runs], ["done", 2]);
    });
  }

  test("slow I/O beside frequent waits finishes although no handler is kept", async (t) => {
    const ticking = flow(({ sleep }) => {
      const tick = (i: number): Promise<never> => sleep(`tick ${i}`, 0.01).then(() => tick(i + 1));
      return Promise.race([tick(0), setTimeout(150, "done")]);
    });
    serve(t, [ticking], { maxKept: 0 });
    assert.equal(await ticking.run(undefined, PATIENCE), "done");
  });

  test("a second run that middleware ends before its I/O is the last", async (t) => {
    const runs: { timeOut(): void; answer?(): void }[] = [];
    const timeout: Middleware = (_input, _attempt, next) => {
      const limit = new Promise((_, reject) => runs.push({ timeOut: () => reject(new Error("too slow")) }));
      return Promise.race([next(), limit]);
    };
    const slow = flow(({ waitSignal }) => Promise.race([waitSignal("go"), new Promise<void>((resolve) => (runs.at(-1)!.answer = resolve))]));
    const { lines } = serve(t, [slow], { middleware: [timeout] });
    const sent = await slow.submit();
    for (const i of [0, 1]) {
      await until(async () => runs[i] && (await sent.parkedFor()), "the suspension");
      runs[i]!.timeOut();
      await setTimeout(1);
      runs[i]!.answer!();
    }
    await until(() => runs.length > 2 || lines.join().includes("stays suspended"), "the late request");
    assert.equal(runs.length, 2);
    await sent.signal("go", 1);
    assert.equal(await sent.result(PATIENCE), 1);
  });

  test("second runs leave slots for other tasks", async (t) => {
    let secondRuns = 0;
    let allParked = false;
    let answered = false;
    const slow = flow(({ number, waitSignal }) => {
      secondRuns += number === 2 ? 1 : 0;
      return Promise.race([waitSignal("never"), until(() => (number === 1 ? allParked : answered), "the answer")]);
    });
    serve(t, [slow], { maxKept: 0, slots: 2 });
    const sent = await Promise.all([slow, slow, slow].map(park));
    allParked = true;
    await until(() => secondRuns === 3, "all have had a slot");
    const attempts = await Promise.all(sent.map(async (one) => (await one.get()).attempts));
    assert.deepEqual(attempts, [2, 2, 2]);
    answered = true;
    await Promise.all(sent.map((one) => one.result(PATIENCE)));
  });
});

describe("kept handlers", { concurrency: true }, () => {
  for (const source of ["history", "output"]) {
    test(`the oldest is evicted for the size of its ${source}`, async (t) => {
      const text = "x".repeat(6000);
      let writeLater = (_text: string): void => undefined;
      const large = flow(async ({ number, step, waitSignal, write }) => {
        writeLater = write;
        await step("load", () => (source === "history" ? text : ""));
        await waitSignal("go");
        return number === 1 ? "kept" : "replayed";
      });
      serve(t, [large], { maxKeptBytes: 10_000 });
      const sent = [];
      for (let i = 0; i < 2; i++) {
        sent.push(await park(large));
        writeLater(source === "output" ? text : "");
      }
      await Promise.all(sent.map((one) => one.signal("go")));
      assert.deepEqual(await Promise.all(sent.map((one) => one.result(PATIENCE))), ["replayed", "kept"]);
    });
  }

  test("a cancellation drops the handler", async (t) => {
    let error: unknown;
    let aborted = false;
    const waiting = flow(({ waitSignal, signal }) => {
      signal.addEventListener("abort", () => (aborted = true));
      return waitSignal("never");
    });
    serve(t, [waiting], { middleware: [(_input, _attempt, next) => next().catch((e) => void (error = e))] });
    const sent = await park(waiting);
    await sent.cancel();
    await until(() => error instanceof Parked && aborted, "the drop");
  });

  test("a child gets the lock of its parent's middleware", async (t) => {
    const limit = limiter();
    const locking: Middleware = (_input, _attempt, next) => limit(next);
    const child = flow(() => "done");
    const parent = flow(({ callTask }) => callTask("child", child.call()));
    serve(t, [parent, child], { middleware: [locking] });
    assert.equal(await parent.run(undefined, PATIENCE), "done");
  });

  test("a saga waits for a compensation that follows I/O", async (t) => {
    let refunded = false;
    const failing = flow(({ saga, step }) =>
      saga(async (onFailure) => {
        await step("charge", () => 0);
        void setTimeout(30).then(() => onFailure("refund", () => (refunded = true)));
        throw new Permanent("sold out");
      }),
    );
    serve(t, [failing]);
    await assert.rejects(failing.run(undefined, PATIENCE), /sold out/);
    assert.ok(refunded);
  });
});

async function payInAnyOrder({ callTask, number }: Attempt): Promise<void> {
  for (const [i, invoice] of (number === 1 ? ["a", "b"] : ["b", "a"]).entries()) {
    await callTask(`pay ${i}`, echo.call(invoice)).catch(() => undefined);
  }
}

/** Returns the inputs of an attempt. The last list is for all later attempts. */
function inputsOf<Inputs>(runs: readonly Inputs[], { number }: Attempt): Inputs {
  return runs[Math.min(number, runs.length) - 1]!;
}

async function echoTogether(form: string, inputs: string, { callTask, fanOut }: Attempt, child = echo): Promise<string> {
  const calls = inputs.split("").map((one) => child.call(one));
  const results = form === "fan-out" ? fanOut("echo", calls, { limit: 2 }) : Promise.all(calls.map((call, i) => callTask(`echo ${i}`, call)));
  return (await results).join("");
}

const REORDERED = [
  ["Promise.all", ["abbcd", "dbcab"], "dbcab"],
  ["fan-out", ["abbcd", "dbcab"], "dbcab"],
  ["fan-out", ["ab", "cbda", "dacb"], "dacb"],
  ["fan-out", ["aa", "baa", "aba"], "aba"],
  ["fan-out", ["abc", "c"], "c"],
  ["fan-out", ["abc", "cxa"], "cba"],
] as const;

const MIXED_UP = /replay.*"pay 1".*"pay 0".*name calls after their items/;

describe("child calls", { concurrency: true }, () => {
  test("an input that moves to another name fails the task", async (t) => {
    const paying = flow(payInAnyOrder);
    serve(t, [paying], { maxKept: 0 });
    await assert.rejects(paying.run(undefined, PATIENCE), MIXED_UP);
  });

  for (const [index, [form, runs, result]] of REORDERED.entries()) {
    test(`a ${form} over ${runs.join(", then ")} returns ${result}`, async (t) => {
      const keys = newKeys();
      const name = `sealed-${index}`;
      const sealedEcho = task(name, { queue: name, keys }, (text: string) => text);
      const flows = [
        flow((attempt) => echoTogether(form, inputsOf(runs, attempt), attempt)),
        flow((attempt) => echoTogether(form, inputsOf(runs, attempt), attempt, sealedEcho), { keys }),
      ];
      serve(t, [...flows, sealedEcho], { maxKept: 0 });
      assert.deepEqual(await Promise.all(flows.map((one) => one.run(undefined, PATIENCE))), [result, result]);
    });
  }

  for (const [change, names, runs, results] of [
    ["a timestamp", ["n1", "n2"], [["t1", "t1"], ["t2", "t2"]], ["t1", "t2"]],
    ["the order within an input", ["n1", "n2"], [["a,b", "a,b"], ["b,a", "a,b"]], ["a,b", "a,b"]],
    ["the inputs of unrelated names", ["start", "end"], [["a", "b"], ["b", "a"]], ["a", "a"]],
    ["the order of finished calls", ["n1", "n2"], [["a", "b"], ["a", "b"], ["b", "a"]], ["a", "b"]],
  ] as const) {
    test(`sequential calls are found by name after a change of ${change}`, async (t) => {
      const inTurn = flow(async (attempt) => {
        const inputs = inputsOf<readonly string[]>(runs, attempt);
        return [await attempt.callTask(names[0], echo.call(inputs[0]!)), await attempt.callTask(names[1], echo.call(inputs[1]!))];
      });
      serve(t, [inTurn], { maxKept: 0 });
      assert.deepEqual(await inTurn.run(undefined, PATIENCE), results);
    });
  }

  test("inputs that merely change get their recorded results, and one warning", async (t) => {
    const stamped = flow(({ fanOut, number }) => fanOut("stamp", [echo.call(`a${number}`), echo.call(`b${number}`)]));
    serve(t, [stamped], { maxKept: 0 });
    const sent = await stamped.submit();
    assert.deepEqual(await sent.result(PATIENCE), ["a1", "b1"]);
    assert.match(await outputOf(sent), /^(call "stamp\/0" has another input.*\n)+$/);
  });

  test("the digest of an encrypted input depends on the key", async (t) => {
    const digests = [undefined, newKeys(), newKeys()].map((keys) => {
      const calling = flow(async ({ assignment, callTask }) => {
        await callTask("child", echo.using({ maxAttempts: 1 }).call("a")).catch(() => undefined);
        return String(assignment.steps[0].input_digest);
      }, { keys });
      serve(t, [calling], { maxKept: 0 });
      return calling.run(undefined, PATIENCE);
    });
    assert.equal(new Set(await Promise.all(digests)).size, 3);
  });
});

test("inline mode replays at every wait, and notices mixed-up calls", async (t) => {
  const paying = flow(payInAnyOrder);
  t.after(inline([paying, echo]).close);
  await assert.rejects(paying.run(), MIXED_UP);
});

test("inline mode gives calls in another order their own results", async (t) => {
  const flows = REORDERED.map(([form, runs]) => flow((attempt) => echoTogether(form, inputsOf(runs, attempt), attempt)));
  t.after(inline([...flows, echo]).close);
  assert.deepEqual(await Promise.all(flows.map((one) => one.run())), REORDERED.map(([, , result]) => result));
});
