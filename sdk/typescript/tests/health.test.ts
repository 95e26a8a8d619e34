/** Health checks, and workers that exit when a handler is stuck. */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { after, test, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";

import { call, Client, HandlerStuck, task, Worker, type WorkerOptions } from "taskraft";
import { endProcess, Master } from "../dist/testing.js";
import { until, withoutStreams } from "./mocks.js";
import { TASKRAFT } from "./places.js";
import { ended } from "./workers.js";

const master = await Master.open({ program: TASKRAFT });
after(() => master.close());

const OK = "200 ok\n";
const HUNG = { timeout: 0.2, maxAttempts: 1 };

/** Starts a worker on a queue of its own. Its kinds "hang" and "slow" return only after `release` with their name. */
async function start(t: TestContext, queue: string, mode: string, options: WorkerOptions) {
  const proxy = mode === "poll" ? await withoutStreams(master.http) : undefined;
  const client = new Client({ masters: [proxy?.address ?? master.http] });
  const waiting: [kind: string, resolve: () => void][] = [];
  const release = (kind: string): void => waiting.forEach(([one, resolve]) => one === kind && resolve());
  const tasks = ["hang", "slow"].map((kind) => task(kind, { queue }, () => new Promise<void>((resolve) => waiting.push([kind, resolve]))));
  let address = "";
  const log = (text: string): void => void (address ||= /^serving health checks on (.*)/.exec(text)?.[1] ?? "");
  const worker = new Worker(tasks, { client, log, slots: 2, ttl: 3, healthAddr: "127.0.0.1:0", ...options });
  t.after(async () => {
    waiting.forEach(([, resolve]) => resolve());
    await worker.stop().catch((e) => assert.ok(e instanceof HandlerStuck));
    client.close();
    proxy?.close();
  });
  await worker.known;
  const probe = async (path: string, method = "GET"): Promise<string> => {
    const response = await fetch(`http://${address}${path}`, { method });
    return `${response.status} ${await response.text()}`;
  };
  const untilProbe = (path: string, wanted: string): Promise<void> => until(async () => (await probe(path)) === wanted, `${path}: ${wanted}`);
  const submit = async (kind: string) => {
    const before = waiting.length;
    const submitted = await master.client.submit(call(kind, null, { queue, ...(kind === "hang" && HUNG) }));
    await until(() => waiting.length > before, `${kind} runs`);
    return submitted;
  };
  await untilProbe("/readyz", OK);
  return { worker, port: Number(address.split(":")[1]), release, probe, untilProbe, submit };
}

for (const mode of ["stream", "poll"]) {
  test(`${mode}: live until all slots are stuck`, async (t) => {
    const { worker, port, release, probe, untilProbe, submit } = await start(t, `live-${mode}`, mode, {});
    const silent = connect(port, "127.0.0.1").on("error", () => undefined);
    t.after(() => silent.destroy());
    await once(silent, "connect");
    assert.equal(await probe("/livez?verbose", "HEAD"), "200 ");
    assert.equal(await probe("/"), "404 not found\n");
    await submit("hang");
    await until(() => worker.health().stuck === 1, "one slot is stuck");
    assert.equal(await probe("/livez"), OK);
    await submit("hang");
    await untilProbe("/livez", "503 all slots are stuck (2)\n");
    assert.deepEqual(worker.health(), { live: false, ready: true, slots: 2, stuck: 2 });
    release("hang");
    await untilProbe("/livez", OK);
    await worker.stop();
    await assert.rejects(probe("/livez"));
  });

  test(`${mode}: not ready without masters or while draining`, async (t) => {
    const { worker, release, probe, untilProbe, submit } = await start(t, `ready-${mode}`, mode, {});
    await master.stop("SIGKILL");
    await untilProbe("/readyz", "503 not attached to a leader\n");
    assert.equal(await probe("/livez"), OK);
    await master.start();
    await untilProbe("/readyz", OK);
    await submit("slow");
    const stopped = worker.stop();
    assert.deepEqual([await probe("/readyz"), await probe("/livez")], ["503 shutting down\n", OK]);
    release("slow");
    await stopped;
  });

  test(`${mode}: a stuck worker drains the other tasks, and then rejects`, { timeout: 60_000 }, async (t) => {
    const { worker, release, untilProbe, submit } = await start(t, `stuck-${mode}`, mode, { exitWhenStuck: "300ms", drainTimeout: 3600 });
    const errors: Error[] = [];
    worker.on("error", (e) => errors.push(e));
    const slow = await submit("slow");
    const hung = await submit("hang");
    await untilProbe("/readyz", "503 shutting down\n");
    assert.deepEqual([errors.length, worker.health().live], [0, true]);
    release("slow");
    await slow.result();
    await assert.rejects(worker.done, { name: "HandlerStuck", id: hung.id, kind: "hang" });
    await assert.rejects(worker.stop(), HandlerStuck);
    assert.deepEqual([errors.length, worker.health().live], [1, false]);
  });
}

test("a handler that gets stuck during a shutdown ends the drain", { timeout: 60_000 }, async (t) => {
  const { worker, submit } = await start(t, "stopping", "stream", { exitWhenStuck: 1, drainTimeout: 3600 });
  await submit("hang");
  await assert.rejects(worker.stop(), HandlerStuck);
});

for (const how of ["throw", "catch"]) {
  test(`work exits with status 1, and the next worker continues: ${how}`, async (t) => {
    let log = "";
    const run = (): ChildProcess => {
      const env = { ...process.env, TASKRAFT_HTTP: master.http };
      const child = spawn(process.execPath, [fileURLToPath(new URL("hung.js", import.meta.url)), how], { env, stdio: ["ignore", "ignore", "pipe"] });
      child.stderr.on("data", (data) => (log += data));
      t.after(() => endProcess(child, "SIGKILL"));
      return child;
    };
    const hung = await master.client.submit(call("hang", null, { queue: "program", ...HUNG }));
    const mail = await master.client.submit(call("mail", null, { queue: "program" }));
    assert.equal(await ended(run()), 1);
    await until(() => log.includes(`shuts down: the handler of task ${hung.id}, kind hang, is stuck`), "the error is logged");
    const next = run();
    assert.equal(await mail.result(), "sent");
    await endProcess(next, "SIGTERM");
  });
}

const idle = task("idle", { queue: "idle" }, () => undefined);

test("an address in use fails the start", async () => {
  const worker = new Worker([idle], { client: master.client, healthAddr: master.http, log: () => undefined });
  await assert.rejects(worker.known, /cannot listen on the health address .*EADDRINUSE/);
  await assert.rejects(worker.done, /cannot listen on the health address/);
  assert.equal(worker.health().ready, false);
  await worker.stop();
});

test("invalid options are rejected", () => {
  const invalid: object[] = [{ healthAddr: "8080" }, { healthAddr: 8080 }, { healthAddr: "::1" }, { healthAddr: ":65536" }, { exitWhenStuck: -1 }, { exitWhenStuck: "soon" }];
  for (const options of invalid) {
    assert.throws(() => new Worker([idle], { client: master.client, ...options }), new RegExp(Object.keys(options)[0]!));
  }
});
