/** The test kit: inline mode, and masters that do not outlive their test. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { call, client, connect, InvalidInput, NotInTime, NotYet, Permanent, task, TaskCancelled, TaskDead } from "taskraft";
import { inline, Master } from "taskraft/testing";
import { z } from "zod";
import { until } from "./mocks.js";
import { MASTER, NOBODY, TASKRAFT } from "./places.js";
import { project, run } from "./projects.js";

const sent: string[] = [];
const send = task("send", { queue: "mail", input: z.object({ to: z.string() }) }, ({ to }) => ({ at: new Date(0), count: sent.push(to) }));

test("inline mode runs the listed tasks, and records all", async () => {
  const real = connect({ masters: [`127.0.0.1:${NOBODY}`] });
  const tasks = inline([send], { middleware: [(_, { kind }, next) => (sent.push(kind), next())] });
  await send.using({ delay: "1h", onSuccess: [call("audit", 7)] }).submit({ to: "ada" });
  assert.deepEqual(sent, ["send", "ada"]);
  assert.deepEqual(await send.run({ to: "bob" }), { at: "1970-01-01T00:00:00.000Z", count: 4 });
  await assert.rejects(send.submit({ to: 7 as never }), InvalidInput);
  assert.deepEqual(tasks.submitted.map(({ kind, queue, input, state, spec }) => [kind, queue, input, state, spec.delay]), [
    ["send", "mail", { to: "ada" }, "SUCCEEDED", 3600],
    ["audit", "default", 7, "READY", undefined],
    ["send", "mail", { to: "bob" }, "SUCCEEDED", undefined],
  ]);
  await assert.rejects(client().task(2).result(), /no handler for the kind "audit"/);
  assert.equal((await client().submitMany([send.call({ to: "eve" })]))[0]!.id, 4);
  await assert.rejects(client().queues.pause("mail"), /needs Master.open/);
  tasks.close();
  assert.equal(client(), real);
});

test("inline mode retries without a delay", async (t) => {
  const flaky = task("flaky", { backoff: [600, 600] }, (good: number, { number }) => {
    if (number < good) {
      throw good > 9 ? new Permanent("never") : new Error(`attempt ${number}`);
    }
    return number;
  });
  t.after(inline([flaky]).close);
  assert.equal(await flaky.run(3), 3);
  await assert.rejects(flaky.run(4), (e) => e instanceof TaskDead && e.reason === "max_attempts" && e.error.startsWith("Error: attempt 3"));
  await assert.rejects(flaky.run(10), (e) => e instanceof TaskDead && e.reason === "permanent");
});

test("inline mode runs workflows, and skips time", async (t) => {
  let charges = 0;
  const order = task("order", async (timeout: string | undefined, { step, sleep, waitSignal, callTask }) => {
    await step("charge", () => ++charges);
    await sleep("cool off", "30d");
    const approved = await waitSignal("approve", timeout ? { timeout } : {}).catch((e) => (e instanceof NotInTime ? "late" : Promise.reject(e)));
    return [approved, (await callTask("mail", send.call({ to: "ada" }))).at];
  });
  t.after(inline([order, send]).close);
  const waiting = await order.submit("72h");
  assert.equal((await waiting.parkedFor())?.name, "approve");
  await waiting.signal("approve", true);
  assert.deepEqual([await waiting.result(), charges], [[true, "1970-01-01T00:00:00.000Z"], 1]);
  assert.equal((await order.run("72h"))[0], "late");
  const forever = await order.submit(undefined);
  await assert.rejects(forever.result({ timeout: 0.01 }), NotYet);
  assert.deepEqual([await forever.cancel(), await forever.cancel()], [true, false]);
  await assert.rejects(forever.result(), TaskCancelled);
});

test("inline mode runs races, fan-outs, step retries and restarts", async (t) => {
  const square = task("square", (n: number) => n * n);
  const race = task("race", (_: undefined, { sleep, waitSignal }) =>
    Promise.race([waitSignal<string>("go"), sleep("week", "7d").then(() => "week"), sleep("day", "1d").then(() => "day")]),
  );
  const spread = task("spread", (count: number, { fanOut }) => fanOut("squares", Array.from({ length: count }, (_, n) => square.call(n))));
  let tries = 0;
  const stubborn = task("stubborn", (_: undefined, { step }) =>
    step("try", () => (++tries < 4 ? Promise.reject(new Error("not yet")) : tries), { maxAttempts: 5, backoff: { base: 600 } }),
  );
  const sum = task("sum", async (total: number, { waitSignal, restart }) => {
    const more = (await waitSignal<number>("add")) + (await waitSignal<number>("add"));
    return more === 0 ? total : restart(total + more);
  });
  t.after(inline([square, race, spread, stubborn, sum]).close);
  const racing = await race.submit();
  await racing.signal("go", "signal");
  assert.deepEqual([await racing.result(), await race.run()], ["signal", "day"]);
  assert.deepEqual([await spread.run(4), await stubborn.run()], [[0, 1, 4, 9], 4]);
  const summing = await sum.submit(0);
  for (const n of [1, 2, 3, 4, 0, 0]) {
    await summing.signal("add", n);
  }
  assert.equal(await summing.result(), 10);
});

test("a test that is killed leaves neither a master nor its data behind", async (t) => {
  const cwd = project(t, {
    "crash.mjs": `import { Master } from "taskraft/testing"; await Master.open({ port: ${MASTER} }); process.kill(process.pid, "SIGKILL");`,
  });
  const tmp = join(cwd, "tmp");
  mkdirSync(tmp);
  const crash = spawn(process.execPath, ["crash.mjs"], { cwd, env: { ...process.env, TASKRAFT_BINARY: TASKRAFT, TMPDIR: tmp }, stdio: "inherit" });
  await until(() => crash.signalCode, "the crash");
  await until(() => fetch(`http://127.0.0.1:${MASTER + 2}/livez`).then(() => false, () => true), "the end of the master");
  await until(() => readdirSync(tmp).length === 0, "the removal of its data");
});

test("a stopped master keeps its ports", async (t) => {
  const master = await Master.open({ program: TASKRAFT });
  t.after(() => master.close());
  await master.stop();
  // Linux assigns no port that has a socket.
  const sockets = readFileSync("/proc/net/tcp", "utf8");
  for (const port of master.ports) {
    assert.match(sockets, new RegExp(`: 0100007F:0*${port.toString(16)} `, "i"));
  }
  await master.start();
});

test("the binary of the platform package is found", async (t) => {
  const program = `const { Master } = require("taskraft/testing"); Master.open({ port: ${MASTER} }).then((m) => m.close()).then(() => console.log("found"));`;
  const cwd = project(t, { "find.cjs": program });
  const bare = { TASKRAFT_BINARY: undefined, PATH: cwd };
  const name = `taskraft-${process.platform}-${process.arch}`;
  await assert.rejects(run(cwd, [process.execPath, "find.cjs"], bare), new RegExp(`install the package ${name}`));
  mkdirSync(join(cwd, "node_modules", name, "bin"), { recursive: true });
  symlinkSync(TASKRAFT, join(cwd, "node_modules", name, "bin", "taskraft"));
  assert.equal(await run(cwd, [process.execPath, "find.cjs"], bare), "found\n");
});

test("an endless chain of successors stops at a waiting task", async (t) => {
  const poll = task("poll", async (delay: number): Promise<void> => void (await poll.using({ delay }).submit(delay)));
  const tasks = inline([poll]);
  t.after(tasks.close);
  const count = (state: string): number => tasks.submitted.filter((one) => one.state === state).length;
  await poll.submit(60);
  assert.deepEqual([count("SUCCEEDED"), count("READY")], [21, 1]);
  await client().task(22).result();
  assert.deepEqual([count("SUCCEEDED"), count("READY")], [42, 1]);
  await poll.submit(0);
  assert.deepEqual([count("SUCCEEDED"), count("READY")], [42 + 501, 2]);
});
