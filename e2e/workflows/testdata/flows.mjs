// The TypeScript handlers of the workflow cases.

import { appendFileSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";

import { NotInTime, Permanent, StepFailed, task, work } from "../../../sdk/typescript/dist/index.js";

const { QUEUE: queue, LEDGER: ledger } = process.env;
const tasks = [];

function define(kind, handler, options = {}) {
  tasks.push(task(kind, { queue, maxAttempts: 1, ...options }, handler));
  return tasks.at(-1);
}

function effect(attempt, name) {
  appendFileSync(ledger, `${attempt.task}\t${attempt.fence}\t${attempt.stepKey()}\t${name}\n`);
  return name;
}

function times(attempt, name) {
  const lines = readFileSync(ledger, "utf8").split("\n");
  return lines.filter((line) => line.startsWith(`${attempt.task}\t`) && line.endsWith(`\t${name}`)).length;
}

function flaky(attempt, name, failures) {
  effect(attempt, name);
  if (times(attempt, name) <= failures) {
    throw new Error("reset");
  }
  return name;
}

const number = {
  "~standard": { version: 1, vendor: "test", validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "no number" }] }) },
};

const gate = define("gate", (_, { waitSignal }) => waitSignal("open"));

const pad = define("pad", (size) => {
  if (size < 0) {
    throw new Permanent("no such size");
  }
  return "x".repeat(size);
});

define("all", (_, a) => {
  const nap = a.sleep("nap", 0.01).then(() => a.step("rested", () => effect(a, "rested")));
  return Promise.all([a.callTask("a", gate.call()), a.callTask("b", gate.call()), a.waitSignal("go"), nap]);
});

define("race", async (_, a) => {
  const waits = ["approve", "reject"].map((name) => a.waitSignal(name).then(() => name));
  const winner = await Promise.race([...waits, a.sleep("deadline", "1h").then(() => "late")]);
  await a.step(winner, () => effect(a, winner));
  await a.waitSignal("finish");
  return winner;
});

define("timeout", async (_, { callTask, sleep, waitSignal }) => {
  const gates = ["a", "b"].map((name) => callTask(name, gate.call()));
  if (await Promise.race([Promise.all(gates), sleep("limit", 0.2)])) {
    return "in time";
  }
  gates.forEach((wait) => wait.cancel());
  await waitSignal("finish");
  return "timed out";
});

define("votes", async (_, { sleep, waitSignal }) => {
  const got = [];
  for (let tick = 1; got.length < 3; tick++) {
    const vote = await Promise.race([waitSignal("vote", { input: number }), sleep(`tick ${tick}`, 0.3)]);
    if (vote !== undefined) {
      got.push(vote);
    }
  }
  return got;
});

define("patience", async (_, { nextSignal }) => {
  const got = [];
  for (const timeout of [0.05, 3600]) {
    const signal = await nextSignal("word", { timeout }).catch((e) => (e instanceof NotInTime ? { value: "none" } : Promise.reject(e)));
    got.push(signal.value);
  }
  return got;
});

define("fan", async ({ n, size, limit, native }, { callTask, fanOut }) => {
  const calls = Array.from({ length: n }, () => pad.call(size));
  const texts = await (native ? Promise.all(calls.map((call, i) => callTask(`pad/${i}`, call))) : fanOut("pad", calls, { limit }));
  return texts.join("").length;
});

define("reordered", async (native, a) => {
  const sizes = [1, 2, 2, 3, 4];
  sizes.push(...sizes.splice(0, a.number % sizes.length));
  const calls = sizes.map((size) => pad.call(size));
  const texts = await (native ? Promise.all(calls.map((call, i) => a.callTask(`pad ${i}`, call))) : a.fanOut("pad", calls, { limit: 2 }));
  await a.step("replay", () => flaky(a, "replay", 1));
  return texts.map((text, i) => `${sizes[i]} ${text}`).toSorted();
});

define("limited", (_, { fanOut }) => fanOut("gate", [gate.call(), gate.call(), gate.call()], { limit: 1 }));

define("policy", async (_, a) => {
  const backoff = { base: 0.01, max: 0.02 };
  const got = [await a.step("flaky", () => flaky(a, "flaky", 2), { backoff })];
  try {
    await a.step("slow", ({ signal }) => setTimeout(3_600_000, undefined, { signal }), { maxAttempts: 2, backoff, timeout: 0.02 });
  } catch (e) {
    got.push(e instanceof StepFailed && e.error.includes("timed out") ? "timed out" : String(e));
  }
  got.push(await a.step("slow", () => effect(a, "slow")));
  await a.sleep("replay", 0.01);
  return got;
});

function refuseOnce(attempt) {
  effect(attempt, "ship");
  if (times(attempt, "ship") === 1) {
    throw new Permanent("no such address");
  }
  return "shipped";
}

const order = (how, a) =>
  a.saga(async (onFailure) => {
    await a.step("charge", () => effect(a, "charge"));
    onFailure("refund", () => flaky(a, "refund", 1));
    await a.sleep("nap", 0.01);
    await a.step("reserve", () => flaky(a, "reserve", 1));
    onFailure("release", () => effect(a, "release"));
    return how === "step" ? a.step("ship", () => refuseOnce(a)) : a.callTask("ship", pad.call(how === "child" ? -1 : 1));
  });
define("saga", order, { maxAttempts: 3 });

define("lost", (how, a) => {
  const refund = () => flaky(a, "refund", 1);
  const ship = {
    plain: () => a.step("ship", () => flaky(a, "ship", 1), { maxAttempts: 1 }),
    child: () => a.callTask("ship", pad.call(-1)),
    fan: () => a.fanOut("ship", [pad.call(-1), pad.call(1)], { limit: 1 }),
    signal: () => a.waitSignal("shipped", { timeout: 0.01 }),
  }[how];
  if (ship) {
    return ship().catch(() => a.step("refund", refund));
  }
  return a.saga((onFailure) => {
    onFailure("refund", refund);
    if (times(a, "check") === 0) {
      effect(a, "check"); // a cause that no replay finds again
      throw new Permanent("no such address");
    }
    return a.step("ship", () => effect(a, "ship"));
  });
});

const twice = (_, a) =>
  a.saga(async (onFailure) => {
    for (const item of "abc") {
      await a.step(`charge ${item}`, () => effect(a, `charge ${item}`));
      onFailure("refund", () => effect(a, `refund ${item}`));
    }
  });
define("twice", twice);
define("afterwards", (_, a) => twice(_, a).catch(() => a.callTask("apology", pad.call(1))));

define("fallback", (_, a) => a.step("card", () => flaky(a, "card", 100)).catch(() => a.step("invoice", () => effect(a, "invoice"))));

define("unrecordable", (_, { step }) => step("charge", () => 1n, {}).catch((e) => (e instanceof StepFailed ? "invoice" : Promise.reject(e))));

async function until(met) {
  while (!met()) {
    await setTimeout(10);
  }
}

const hotel = define("hotel", (_, a) =>
  a.saga(async (onFailure) => {
    await a.step("reserve", () => effect(a, "reserve"));
    onFailure("release", () => effect(a, "release"));
    return a.waitSignal("confirm");
  }),
);

define("trip", (_, a) =>
  a.saga(async (onFailure) => {
    await a.step("charge", () => effect(a, "charge"));
    onFailure("refund", () => effect(a, "refund"));
    await a.waitSignal("approve");
    await a.callTask("hotel", hotel.call());
    onFailure("check out", () => effect(a, "check out"));
    await a.step("ticket", () => (effect(a, "ticket"), until(() => times(a, "print") > 0)));
    onFailure("void", () => effect(a, "void"));
  }),
);

const booking = define("booking", async (how, a) => {
  const release = () => {
    if (times(a, "open") === 0) {
      throw new (how.includes("policy") ? Error : Permanent)("the desk is closed");
    }
    effect(a, "release");
  };
  const releaseWithPolicy = () => a.step("call the desk", release, { maxAttempts: 2, backoff: { base: 0.01 } });
  const book = async () => {
    try {
      await a.saga(async (onFailure) => {
        await a.step("charge", () => effect(a, "charge"));
        onFailure("refund", () => effect(a, "refund"));
        await a.step("reserve", () => effect(a, "reserve"));
        onFailure("release", how.includes("policy") ? releaseWithPolicy : release);
        throw new Permanent("sold out");
      });
    } catch (e) {
      if (!how.includes("caught") || !(e instanceof Permanent)) {
        throw e;
      }
    }
  };
  await (how.includes("in a step") ? a.step("book", book) : book());
  await a.step("apologize", () => effect(a, "apologize"));
  await a.waitSignal("finish");
});

const agency = define("agency", (depth, a) => {
  if (depth === 1) {
    return a.callTask("booking", booking.call("plain"));
  }
  return a.saga(async (onFailure) => {
    await a.step("charge", () => effect(a, "charge"));
    onFailure("refund", () => effect(a, "refund"));
    await a.callTask("booking", depth ? agency.call(1) : booking.call("plain"));
  });
});

define("digest", async (_, a) => {
  const events = [];
  try {
    for (;;) {
      events.push(await a.waitSignal("event", { timeout: 0.02 }));
    }
  } catch (e) {
    if (!(e instanceof NotInTime)) {
      throw e;
    }
  }
  return a.step("mail", () => setTimeout(40, events));
});

define("branches", (_, a) =>
  a.saga(async (onFailure) => {
    let failed = false;
    const pack = async () => {
      effect(a, "pack");
      await until(() => failed);
      await setTimeout(50);
      effect(a, "packed");
    };
    const invoice = async () => {
      await until(() => times(a, "pack") > 0);
      effect(a, "invoice");
      throw new Permanent("no such customer");
    };
    const deliver = async () => {
      await a.step("pack", pack);
      onFailure("unpack", () => effect(a, "unpack"));
      await a.step("ship", () => effect(a, "ship"));
    };
    onFailure("refund", () => effect(a, "refund"));
    try {
      await Promise.all([a.callTask("courier", gate.call()), deliver(), a.step("invoice", invoice, {})]);
    } finally {
      failed = true;
    }
  }),
);

define("beside", async (_, a) => {
  const charge = async () => {
    effect(a, "charge");
    await until(() => times(a, "answer") > 0);
    effect(a, "charged");
  };
  const check = async () => {
    await until(() => times(a, "charge") > 0);
    effect(a, "check");
    if (times(a, "check") === 1) {
      throw new Permanent("no stock");
    }
  };
  await Promise.all([a.step("charge", charge), a.step("check", check, {})]);
  return "ordered";
});

define("unnoticed", (_, a) =>
  a.saga((onFailure) => {
    const pay = async () => {
      await a.callTask("charge", pad.call(1));
      onFailure("refund", () => effect(a, "refund"));
    };
    const reserve = async () => {
      await until(() => times(a, "fail") > 0);
      throw new Permanent("sold out");
    };
    return Promise.all([pay(), a.step("reserve", reserve, {})]);
  }),
);

define("late", async (_, a) => {
  const ship = a.callTask("ship", gate.call());
  await Promise.race([ship, a.sleep("limit", 0.05)]);
  ship.cancel();
  const got = await a.step("refund", () => effect(a, "refund"));
  await a.waitSignal("finish");
  return got;
});

define("impatient", async (_, { sleep, waitSignal }) => {
  await Promise.race([sleep("nap", 0), waitSignal("word", { timeout: 3600 })]);
  return waitSignal("word", { timeout: 0.01 }).catch((e) => (e instanceof NotInTime ? "timed out" : Promise.reject(e)));
});

define("counter", async (total, a) => {
  const more = await a.waitSignal("add");
  await a.step("count", () => effect(a, `count ${total}`));
  return more ? a.restart(total + more) : total;
});

const add = define("add", async (n, { inputs }) => {
  for await (const before of inputs(add)) {
    n += before.result();
  }
  return n;
});

define("mourn", async (_, { inputs }) => {
  const got = [];
  for await (const dead of inputs()) {
    got.push(`${dead.state} ${dead.payload()} ${dead.error}`);
  }
  return got;
});

define("io", async (_, a) => {
  const ask = async () => {
    await setTimeout(50);
    await readFile(ledger);
    await new Promise((resolve) => globalThis.setTimeout(resolve, 50));
    await a.step("ask", () => effect(a, "ask"));
  };
  const [, answer] = await Promise.all([ask(), a.waitSignal("answer")]);
  return answer;
});

define("years", (n, { sleep }) => sleep("keep", n * 365 * 86400));

define("full", (_, a) =>
  a.saga(async (onFailure) => {
    onFailure("refund", () => effect(a, "refund"));
    for (let i = 0; i < 100; i++) {
      await a.step(String(i), () => effect(a, String(i)) + "x".repeat(4_000_000));
    }
  }),
);

define("long", async ({ n, size }, a) => {
  const marks = { [Math.floor((n * 3) / 4)]: "most", [n - 1]: "last" };
  let right = 0;
  for (let i = 0; i < n; i++) {
    const want = String(i).padEnd(size - 2, "x");
    const got = await a.step(String(i), () => {
      if (marks[i]) {
        effect(a, marks[i]);
      }
      return want;
    });
    right += got === want ? 1 : 0;
  }
  await a.waitSignal("finish");
  return right;
});

function sell(attempt, item) {
  if (item === "declined") {
    throw new Permanent("declined");
  }
  return effect(attempt, item);
}

define("till", async (_, a) => {
  const sold = [];
  for (;;) {
    const { value: item, answer, reject } = await a.nextRequest("order");
    if (item === "close") {
      return sold;
    }
    if (item === "fail" && times(a, "repaired") === 0) {
      throw new Permanent("out of order");
    }
    if (item === "fail" || (item === "piano" && times(a, "pianos in stock") === 0)) {
      await reject("not sold");
      continue;
    }
    try {
      sold.push(await a.step(item, () => sell(a, item)));
      await answer();
    } catch (e) {
      if (!(e instanceof Permanent)) {
        throw e;
      }
      await reject("declined");
    }
  }
});

define("measure", async (_, a) => {
  await a.waitSignal("never", { timeout: 0.001 }).catch(() => undefined);
  await a.callTask("result", pad.call(100));
  await a.callTask("error", pad.call(-1)).catch(() => undefined);
  await a.waitSignal("fill", { input: number });
  const told = [a.shouldRestart()];
  await a.sleep("z", 0);
  told.push(a.shouldRestart());
  const { answer } = await a.nextRequest("question");
  told.push(a.shouldRestart());
  await answer();
  return [...told, a.shouldRestart()];
});

await work(tasks, { slots: 64, id: process.env.WORKER });
