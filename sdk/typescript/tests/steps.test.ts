/** Durable steps, with one real master. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { z } from "zod";

import { type Attempt, connect, NotInTime, Permanent, RetryAfter, signal, TaskDead, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";

const did: string[] = []; // what handlers have really done
const times = (what: string): number => did.filter((word) => word === what).length;

const label = task("label", { queue: "t", maxAttempts: 1 }, (text: string) => {
  did.push(`label ${text}`);
  if (!text) {
    throw new Permanent("an empty page");
  }
  return new TextEncoder().encode(text);
});

const order = task("order", { queue: "t", maxAttempts: 2 }, async (item: string, attempt) => {
  const { step, stepKey, sleep, waitSignal, callTask } = attempt;
  did.push("start");
  const paid = await step("pay", () => {
    did.push("pay");
    return { key: stepKey(), at: new Date(0), nothing: undefined };
  });
  if (times("start") === 1) {
    throw new RetryAfter(0.01, "the printer is off");
  }
  await sleep("cool off", "50ms");
  const yes = await waitSignal("approve", { input: z.object({ by: z.string() }) });
  await assert.rejects(waitSignal("veto", { timeout: 0.01 }), pass(NotInTime, /"veto" did not come in time/));
  const page = await callTask("label", label.call(item));
  await assert.rejects(callTask("no label", label.call("")), pass(TaskDead, /is DEAD: an empty page/));
  return { by: yes.by, page, paid, key: stepKey() };
});

/** Tells whether an error is the one that a handler expects. Whatever else came ends the handler. */
function pass(kind: new (...args: any[]) => Error, text: RegExp): (e: Error) => boolean {
  return (e) => {
    if (!(e instanceof kind)) {
      throw e;
    }
    return text.test(e.message);
  };
}

const misuses: Record<string, [act: (attempt: Attempt) => Promise<unknown>, why: RegExp]> = {
  twice: [async ({ step }) => [await step("a", () => 1), await step("a", () => 1)], /"a" is used twice in one attempt/],
  "no name": [({ sleep }) => sleep("", 1), /has 1 to 128 bytes, got 0/],
  "no name of a value": [({ publish }) => publish("", 1), /the name of a step, signal or published value has 1 to 128 bytes/],
  "two lines": [({ step }) => step("a\nb", () => 1), /no control characters/],
  "half an emoji": [async ({ step }) => [await step("💺", () => 1), await step("💺".slice(0, 1), () => 1)], /no lone surrogates, got "\\ud83d"/],
  large: [({ step }) => step("a", () => "x".repeat(16 << 20)), /returns 16777218 bytes, want at most 16777216/],
  "no JSON": [({ step }) => step("a", () => 1n as unknown), /cannot be recorded: .*BigInt/],
  inside: [({ step, sleep }) => step("a", () => sleep("nap", 1)), /"nap" waits inside of step "a"/],
  "bad call": [({ callTask }) => callTask("a", label.using({ priority: 300 }).call("")), /priority: got 300, want -100 to 100/],
  "20,001": [({ fanOut }) => fanOut("a", Array.from({ length: 20_001 }, () => label.call("text"))), /"a" was not started: a task can have 20000 steps/],
  "bad policy": [({ step }) => step("a", () => 1, { maxAttempts: 0 }), /the policy of step "a" is invalid/],
};
const wrong = task("wrong", { queue: "t", maxAttempts: 1 }, (how: string, attempt) => misuses[how]![0](attempt));

/** Would continue after a suspension, if that were an error. */
const stubborn = task("stubborn", { queue: "t", maxAttempts: 1 }, async (how: string, { sleep, step }) => {
  did.push("start");
  const nap = sleep("nap", 0.01); // nobody awaits it at once
  await setTimeout(1);
  try {
    await nap;
  } catch (e) {
    if (how === "other error") {
      throw new Permanent("not approved");
    }
    await step("after", () => did.push("after")).catch(() => undefined);
    return "early";
  }
  return step("after", () => did.push("after")).then(() => "late");
});

const beside = task("beside", { queue: "t", maxAttempts: 1 }, async (_: undefined, { step, sleep, waitSignal }) => {
  did.push("start");
  const slow = async (n: number): Promise<number> => {
    await setTimeout(20);
    did.push(`slow ${n}`);
    return n;
  };
  const two = async (): Promise<number> => (await step("one", () => slow(1))) + (await step("two", () => slow(2)));
  return Promise.all([two(), sleep("nap", 0.01), waitSignal("go")]);
});

const forms: Record<string, [act: (attempt: Attempt) => Promise<unknown>, want: unknown]> = {
  allSettled: [
    async ({ callTask }) => (await Promise.allSettled(["", "a"].map((text) => callTask(`label ${text}`, label.call(text))))).map(({ status }) => status),
    ["rejected", "fulfilled"],
  ],
  "any continues after a failure, with its signal": [
    async ({ callTask, waitSignal }) => {
      const failed = callTask("label", label.call(""));
      await failed.catch(() => undefined);
      return Promise.any([failed, waitSignal("word"), waitSignal("other")]);
    },
    "first",
  ],
  "a settled fan-out": [
    async ({ fanOut }) => (await fanOut("label", [label.call(""), label.call("a")], { settled: true })).map(({ status }) => status),
    ["rejected", "fulfilled"],
  ],
  "a race that an async function wins leaves the signal": [
    async ({ sleep, waitSignal }) => {
      const nap = async (): Promise<string> => (await sleep("nap", 0.01), "rested");
      return [await Promise.race([nap(), waitSignal("word")]), await waitSignal("word")];
    },
    ["rested", "first"],
  ],
  "a wait gets its own timeout after a lost one": [
    async ({ sleep, waitSignal }) => {
      await Promise.race([sleep("nap", 0.01), waitSignal("late", { timeout: "1h" })]);
      return waitSignal("late", { timeout: 0.01 }).catch((e: Error) => e.name);
    },
    "NotInTime",
  ],
  "a replay has the same winner among steps": [
    async ({ step, sleep }) => {
      let release = (): void => undefined;
      const slow = step("slow", () => new Promise((resolve) => (release = () => resolve("slow"))));
      const winner = await Promise.race([slow, step("fast", () => "fast")]);
      release();
      await sleep("replay", 0.01);
      return winner;
    },
    "fast",
  ],
  "a wait that is awaited after other work": [
    async ({ callTask, step }) => {
      const later = callTask("label", label.call("a"));
      await setTimeout(20);
      return [await step("work", () => 1), await later];
    },
    [1, "YQ=="],
  ],
};
const form = task("form", { queue: "t", maxAttempts: 1 }, async (how: string, attempt) => {
  try {
    return await forms[how]![0](attempt);
  } finally {
    did.push("finally");
  }
});

let master: Master;
let worker: Worker;
before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  connect({ masters: [master.http] });
  worker = new Worker([label, order, wrong, stubborn, beside, form], { maxKept: 0, log: () => undefined });
});
after(async () => {
  await worker.stop();
  await master.close();
});

test("an order is paid, approved and labelled: each once, though its handler often starts", async () => {
  did.length = 0;
  const sent = await order.submit("tea");
  await until(async () => (await sent.parkedFor())?.name === "approve", "wait for the signal");
  const waits = (await sent.parkedFor())!;
  assert.deepEqual([waits.kind, waits.until, waits.task], ["signal", undefined, undefined]);
  assert.ok(Math.abs(Date.now() - waits.since.getTime()) < 60_000);
  await signal(sent.id, "approve", { by: "ada" });
  const { by, page, paid, key } = await sent.result({ timeout: 60 });
  assert.deepEqual([by, page, paid.at], ["ada", "dGVh", "1970-01-01T00:00:00.000Z"]);
  assert.match(key, new RegExp(`^${sent.id}-[0-9a-z]+$`));
  assert.deepEqual([paid.key, "nothing" in paid], [`${key}/pay`, false]);
  assert.deepEqual([times("pay"), times("label tea"), times("label ")], [1, 1, 1]);
  assert.ok(times("start") >= 4);
  assert.equal(await sent.parkedFor(), undefined);
  assert.ok(!(await sent.record()).failures); // waits are none, and a recorded step resets the count
});

for (const [how, [, why]] of Object.entries(misuses)) {
  test(`steps that cannot be: ${how}`, async () => {
    await assert.rejects(wrong.run(how), (e) => {
      assert.ok(e instanceof TaskDead);
      assert.match(e.error, why);
      return true;
    });
  });
}

test("a signal that does not fit is skipped", async () => {
  did.length = 0;
  const sent = await order.submit("tea");
  await signal(sent.id, "approve", { by: 7 });
  await signal(sent.id, "approve", { by: "ada" });
  assert.equal((await sent.result({ timeout: 60 })).by, "ada");
});

for (const [how, [, want]] of Object.entries(forms)) {
  test(`several waits: ${how}`, async () => {
    did.length = 0;
    const sent = await form.submit(how);
    if (how.includes("signal")) {
      const steps = async (): Promise<number> => (await sent.record()).steps?.length ?? 0;
      await until(async () => (await steps()) > 0 && (await sent.parkedFor()) !== undefined, "the first step");
      await sent.signal("word", "first");
    }
    assert.deepEqual(await sent.result({ timeout: 60 }), want);
    assert.deepEqual(did.filter((what) => what === "finally"), ["finally"]); // not at each suspension
  });
}

for (const how of ["early", "other error"]) {
  test(`a handler that catches what ends it waits all the same: ${how}`, async () => {
    did.length = 0;
    assert.equal(await stubborn.run(how), "late");
    assert.deepEqual(did, ["start", "start", "after"]);
  });
}

test("a wait begins when the steps beside it have ended", async () => {
  did.length = 0;
  const sent = await beside.submit();
  await signal(sent.id, "go", ["now"]);
  assert.deepEqual(await sent.result({ timeout: 60 }), [3, null, ["now"]]);
  assert.ok(times("start") > 1);
  assert.deepEqual([times("slow 1"), times("slow 2")], [1, 1]);
});

test("a failed saga stops its other branches also when the handler has run before", async () => {
  const parcel = task("parcel", { queue: "parcels" }, (_: undefined, { saga, step }) =>
    saga(async (onFailure) => {
      let failed = false;
      onFailure("refund", () => did.push("parcel refund"));
      const deliver = async (): Promise<void> => {
        await step("pack", () => until(() => failed, "the invoice has failed"));
        await step("ship", () => did.push("parcel ship"));
      };
      try {
        await Promise.all([deliver(), step("invoice", () => Promise.reject(new Permanent("no such customer")), {})]);
      } finally {
        failed = true;
      }
    }),
  );
  const packer = new Worker([parcel], { log: () => undefined });
  try {
    await assert.rejects(parcel.run(), /no such customer/);
    await assert.rejects(parcel.run(), /no such customer/);
  } finally {
    await packer.stop();
  }
  assert.deepEqual([times("parcel refund"), times("parcel ship")], [2, 0]);
});

const races: Record<string, (attempt: Attempt) => Promise<unknown>> = {
  "between the steps of another branch": ({ task: id, step, waitSignal }) => {
    const deliver = async (): Promise<void> => {
      await step("charge", () => signal(id, "cancel", "cancelled").then(() => setTimeout(1100)));
      await step("ship", () => did.push("raced ship"));
    };
    return Promise.race([waitSignal("cancel"), deliver()]);
  },
  "before a step has started": async ({ task: id, sleep, step, waitSignal }) => {
    await step("cancel", () => signal(id, "cancel", "cancelled").then(() => undefined));
    await sleep("nap", 0);
    const winner = await Promise.race([waitSignal("cancel"), step("ship", () => did.push("raced ship"))]);
    await step("clean up", () => undefined);
    return winner;
  },
};

for (const [when, race] of Object.entries(races)) {
  test(`a signal ends a race ${when}`, async () => {
    const raced = task("raced", { queue: "races" }, (_: undefined, attempt) => race(attempt));
    const racer = new Worker([raced], { log: () => undefined });
    try {
      assert.equal(await raced.run(), "cancelled");
    } finally {
      await racer.stop();
    }
    assert.equal(times("raced ship"), 0);
  });
}

class SoldOut extends Permanent {}

const trip = ({ saga, step }: Attempt, name: string, release: () => unknown = () => undefined): Promise<unknown> =>
  saga((onFailure) => {
    onFailure(`refund ${name}`, () => did.push(name));
    onFailure(`release ${name}`, release);
    return step(`book ${name}`, () => Promise.reject(new SoldOut("sold out")));
  });

function flaky(): void {
  did.push("try");
  assert.ok(times("try") > 1, "the bank is down");
}

const failures: Record<string, [act: (attempt: Attempt) => Promise<unknown>, effects: string[]]> = {
  "sagas that fail side by side both compensate": [(attempt) => Promise.all([trip(attempt, "a"), trip(attempt, "b")]), ["a", "b"]],
  "a saga that loses a race finishes its compensations": [
    (attempt) => Promise.race([trip(attempt, "a", () => signal(attempt.task, "stop").then(() => setTimeout(1100))), attempt.waitSignal("stop")]),
    ["a"],
  ],
  "a compensation is retried although the handler catches its error": [(attempt) => Promise.allSettled([trip(attempt, "a", flaky)]), ["a", "try", "try"]],
  "a step with a policy is retried inside a compensation": [
    (attempt) => trip(attempt, "a", () => attempt.step("bank", flaky, { backoff: { base: 0 } })),
    ["a", "try", "try"],
  ],
  "a saga throws the same error in a replay": [
    async (attempt) => {
      await trip(attempt, "a").catch((e) => did.push(`${e.constructor.name}: ${e.message}`));
      await attempt.sleep("replay", 0.01);
    },
    ["Permanent: sold out", "Permanent: sold out", "a"],
  ],
  "a branch that fails before it is awaited is no unhandled rejection": [
    async ({ callTask, sleep }) => {
      const child = callTask("label", label.call(""));
      const branches = [(async () => void (await child))(), child.then(() => 1).then(() => 2), Promise.all([child])];
      await child.catch(() => undefined);
      await sleep("nap", 0.01);
      did.push((await Promise.allSettled(branches)).map(({ status }) => status).join());
    },
    ["label ", "rejected,rejected,rejected"],
  ],
};

for (const [name, [act, effects]] of Object.entries(failures)) {
  test(name, async () => {
    did.length = 0;
    const failing = task("failing", { queue: "failures", maxAttempts: 2, backoff: [0.01, 0.01] }, (_: undefined, attempt) => act(attempt).then(() => 0));
    const own = new Worker([failing], { maxKept: name.includes("replay") ? 0 : 1000, log: () => undefined });
    try {
      await (await failing.submit()).result({ timeout: 60 }).catch((e) => assert.match(e.message, /sold out/));
    } finally {
      await own.stop();
    }
    assert.deepEqual(did.sort(), effects);
  });
}

test("a corrected payload changes the task's key, and no step's key", async () => {
  const keys: string[] = [];
  const refund = task("refund", { queue: "refunds", maxAttempts: 1 }, async (amount: number, { step, stepKey }) => {
    keys.push(stepKey());
    await step("pay", () => {
      keys.push(stepKey());
      assert.ok(amount > 0, "a negative amount");
    });
  });
  const own = new Worker([refund], { log: () => undefined });
  try {
    const submitted = await refund.submit(-5);
    await assert.rejects(submitted.result({ timeout: 60 }), /a negative amount/);
    await submitted.retry({ payload: refund.call(5) });
    await submitted.result({ timeout: 60 });
  } finally {
    await own.stop();
  }
  assert.deepEqual(keys, ["", "/pay", "-p1", "/pay"].map((suffix) => keys[0] + suffix));
});
