/** The TypeScript and JavaScript of docs/recipes compiles, and does what its pages promise. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { gunzipSync } from "node:zlib";

import { call, type Options, type TaskInfo } from "taskraft";
import { Master } from "taskraft/testing";
import { endProcess } from "../dist/testing.js";
import { all, until } from "./mocks.js";
import { MASTER, PACKAGE, REPOSITORY, TASKRAFT } from "./places.js";
import { project, run } from "./projects.js";
import { ended } from "./workers.js";

const DAY = 86_400_000;
const SECRET = "whsec_c2VjcmV0LW9mLWEtY3VzdG9tZXI=";

/** The files that the recipes leave to their reader. Each test sets the functions of `app` that it needs. */
const READERS_FILES = {
  "myapp.mts": `
    export * as sdk from "taskraft";
    export { Webhook } from "standardwebhooks";
    type Appointment = { startsAt: Date; remindedFor: Date | null };
    export const app: any = {};
    export const loadAppointment = async (id: number): Promise<Appointment | undefined> => app.loadAppointment(id);
    export const sendReminder = async (appointment: Appointment): Promise<void> => app.sendReminder(appointment);
    export const markReminded = async (id: number, startsAt: Date): Promise<void> => app.markReminded(id, startsAt);
    export const readRows = async (upload: string): Promise<number[]> => app.readRows(upload);
    export const upsertRows = async (rows: number[]): Promise<void> => app.upsertRows(rows);
    export const loadEndpoint = async (id: string): Promise<{ url: string; secret: string } | undefined> => app.loadEndpoint(id);`,
  "tasks.mts": `
    import { setTimeout } from "node:timers/promises";
    import * as Sentry from "@sentry/node";
    import { Permanent, Snooze, task } from "taskraft";
    import { z } from "zod";
    const shared = new RangeError("one object for several tasks");
    export const tasks = [task("act", { queue: "jobs", input: z.string() }, async (outcome, { number, signal, progress }) => {
      Sentry.addBreadcrumb({ category: "own", message: outcome });
      progress(0.5);
      await setTimeout(["overruns", "cancelled"].includes(outcome) ? 600_000 : 1, undefined, { signal });
      if (["recovers", "snoozes"].includes(outcome) && number > 1) return;
      if (outcome === "shares") throw shared;
      if (outcome === "snoozes") throw new Snooze(0);
      throw outcome === "permanent" ? new Permanent(outcome) : new RangeError(outcome);
    })];`,
};

function pageOf(recipe: string): string {
  return readFileSync(join(REPOSITORY, "docs", "recipes", `${recipe}.md`), "utf8");
}

function filesOf(recipe: string): string[][] {
  const files = [...pageOf(recipe).matchAll(/<!-- file: (\S+) -->\n```[tj]s\n(.*?)```/gs)];
  assert.equal(files.length, pageOf(recipe).match(/```[tj]s\n/g)!.length, "a block has no marker");
  return files.map(([, name, code]) => [name!, code!]);
}

/** Serves HTTP on loopback during a test, and returns the address. */
async function serve(t: TestContext, answer: (request: IncomingMessage, response: ServerResponse) => unknown): Promise<string> {
  const server = createServer(answer).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("recipes", async (suite) => {
  const types = { types: ["node"], typeRoots: [join(PACKAGE, "node_modules", "@types")] };
  const compilerOptions = { module: "nodenext", target: "es2022", lib: ["es2023"], strict: true, skipLibCheck: true, ...types };
  const cwd = project(suite, {
    ...READERS_FILES,
    ...Object.fromEntries(["reminders", "imports", "outgoing-webhooks", "sentry"].flatMap(filesOf)),
    "package.json": JSON.stringify({ type: "module" }),
    "tsconfig.json": JSON.stringify({ compilerOptions, include: ["*.mts"] }),
  });
  await run(cwd, [process.execPath, join(PACKAGE, "node_modules", "typescript", "lib", "tsc.js")]);

  const master = await Master.open({ program: TASKRAFT, port: MASTER });
  suite.after(() => master.close());
  const { client } = master;
  const { app, sdk, Webhook } = await import(join(cwd, "myapp.mjs"));
  sdk.connect({ masters: [master.http] });

  /** Imports a recipe's module, and runs a worker for its task during a test. */
  async function start(t: TestContext, file: string, kind: string): Promise<any> {
    const module = await import(join(cwd, file));
    const worker = new sdk.Worker([module[kind]], { slots: 8, log: () => {} });
    t.after(() => worker.stop(AbortSignal.abort()));
    return module;
  }

  async function reaches(id: number, want: Partial<TaskInfo>): Promise<TaskInfo> {
    let info!: TaskInfo;
    await until(async () => {
      info = await client.task(id).get();
      return Object.entries(want).every(([field, value]) => info[field as keyof TaskInfo] === value);
    }, `task ${id} has ${JSON.stringify(want)}`);
    return info;
  }

  await suite.test("reminders", async (t) => {
    const { remind, scheduleReminder, cancelReminder } = await start(t, "reminders.mjs", "remind");
    const now = Date.now();
    const sent: number[] = [];
    let startsAt: Date | undefined;
    let remindedFor: Date | null = null;
    const send = (appointment: { startsAt: Date }): unknown => sent.push((appointment.startsAt.getTime() - now) / DAY);
    app.loadAppointment = () => startsAt && { startsAt, remindedFor };
    app.markReminded = (_: number, time: Date) => (remindedFor = time);
    app.sendReminder = send;
    async function save(days: number): Promise<number> {
      startsAt = new Date(now + days * DAY);
      await scheduleReminder(7, startsAt);
      return (await all(client.tasks.list("queue=reminders")))[0]!.id;
    }

    // A waiting reminder moves, and is sent once for each start time.
    const first = await save(9);
    assert.equal(await save(5), first);
    assert.equal((await client.task(first).get()).eligibleTime?.getTime(), now + 4 * DAY);
    await client.task(await save(0.5)).result();
    await client.task(await save(0.5)).result();
    await cancelReminder(7);
    const second = await save(3);
    await cancelReminder(7);
    await reaches(second, { state: "CANCELLED" });
    assert.deepEqual(sent, [0.5]);

    // The successor of a running reminder waits for it.
    let proceed: (() => void) | undefined;
    app.sendReminder = (appointment: { startsAt: Date }) => new Promise<void>((resolve) => (proceed = resolve)).then(() => send(appointment));
    await save(0.25);
    await until(() => proceed, "the reminder runs");
    app.sendReminder = send;
    const successor = await save(0.125);
    await reaches(successor, { state: "SCHEDULED" });
    proceed!();
    await client.task(successor).result();

    // A retry for the old time is cancelled.
    app.sendReminder = () => Promise.reject(new Error("the provider is down"));
    const failed = await save(0.75);
    await reaches(failed, { failures: 1 });
    await save(3);
    await reaches(failed, { state: "CANCELLED" });

    // A reminder that has missed an update sends nothing.
    app.sendReminder = send;
    const early = await reaches((await remind.submit(7)).id, { scheduledFor: "snooze" });
    assert.ok(Math.abs(early.eligibleTime!.getTime() - (now + 2 * DAY)) < 60_000);
    for (startsAt of [undefined, new Date(now - DAY)]) {
      await remind.run(7);
    }
    assert.deepEqual(sent, [0.5, 0.25, 0.125]);
  });

  await suite.test("imports", async (t) => {
    const { importFile, startImport, importStatus, cancelImport } = await start(t, "imports.mjs", "importFile");
    const { watchImport } = await import(join(cwd, "poll.js"));
    const address = await serve(t, async (request, response) => response.end(JSON.stringify(await importStatus(request.url!.slice(1)))));
    let batches: number[] = [];
    let inSecondBatch: () => Promise<unknown>;
    app.readRows = (upload: string) => (upload === "invalid" ? Promise.reject(new sdk.Permanent("not a CSV file")) : [...Array(2000).keys()]);
    app.upsertRows = async ([row]: number[]) => {
      if (row === 500) await inSecondBatch();
      batches.push(row!);
    };

    // The page sees progress, and a retry starts over.
    const bar = { value: 0 };
    inSecondBatch = async () => {
      await until(() => bar.value === 0.25, "the page shows a quarter");
      inSecondBatch = async () => {};
      throw new Error("the database is down");
    };
    const id = await startImport("a.csv");
    assert.equal(await startImport("a.csv"), id);
    await until(async () => (await importStatus(id)).fraction === 0.25, "a quarter is done");
    assert.equal(await watchImport(`http://${address}/${id}`, bar), "SUCCEEDED");
    assert.deepEqual([bar.value, batches, (await importStatus(id)).failures], [1, [0, 0, 500, 1000, 1500], 1]);
    assert.equal((await client.task(id).get()).spec.timeout, 3600);

    const invalid = await startImport("invalid");
    await reaches(invalid, { state: "DEAD", failures: 1 });
    assert.equal(await watchImport(`http://${address}/${invalid}`, bar), "DEAD");

    // A cancellation and a timeout stop the import after its current batch.
    let signal!: AbortSignal;
    const observer = new sdk.Worker([importFile], { queues: ["stopping"], log: () => {}, on: { started: ({ attempt }: any) => (signal = attempt.signal) } });
    t.after(() => observer.stop());
    inSecondBatch = () => until(() => signal.aborted, "the handler is asked to stop");
    batches = [];
    const cancelled = (await importFile.using({ queue: "stopping" }).submit("b.csv")).id;
    await until(async () => (await importStatus(cancelled)).fraction === 0.25, "a quarter is done");
    await cancelImport(cancelled);
    await reaches(cancelled, { state: "CANCELLED" });
    assert.deepEqual(batches, [0, 500]);
    await reaches((await importFile.using({ queue: "stopping", timeout: 0.2, maxAttempts: 1 }).submit("b.csv")).id, { state: "DEAD" });
    assert.equal(Math.max(...batches), 500);
  });

  await suite.test("outgoing webhooks", async (t) => {
    const { deliver, sendWebhook } = await start(t, "webhooks.mjs", "deliver");
    const statuses: Record<string, number> = { ep7: 404, ep8: 410, moved: 307, ok: 204 }; // other endpoints hang
    const received: [endpoint: string, id: unknown, event: unknown][] = [];
    const address = await serve(t, async (request, response) => {
      const name = request.url!.slice(1);
      received.push([name, request.headers["webhook-id"], new Webhook(SECRET).verify(await buffer(request), request.headers)]);
      if (statuses[name]) response.writeHead(statuses[name], { location: "/ok" }).end();
    });
    app.loadEndpoint = (name: string) => (name === "deleted" ? undefined : { url: `http://${address}/${name}`, secret: SECRET });
    const [configure, replay] = [...pageOf("outgoing-webhooks").matchAll(/```sh\n(.*?)```/gs)].map(([, script]) => ["bash", "-ec", script!]);
    const shell = { TASKRAFT_MASTERS: `127.0.0.1:${MASTER}`, PATH: `${dirname(TASKRAFT)}:${process.env.PATH}` };
    await run(cwd, configure!, shell);

    const id = await sendWebhook("ep7", "e1", '{"name": "Zoë"}');
    assert.equal(await sendWebhook("ep7", "e1", '{"name": "Zoë"}'), id);
    const { spec } = await reaches(id, { failures: 1 });
    assert.deepEqual([spec.maxAttempts, spec.backoff?.base, spec.backoff?.max, spec.timeout], [20, 60, 6 * 3600, 15]);
    statuses.ep7 = 410;
    await client.task(id).update({ delay: 0 });
    await reaches(id, { reason: "permanent" });
    const other = await reaches(await sendWebhook("ep8", "e1", "{}"), { state: "DEAD" });
    statuses.ep7 = 200;
    await run(cwd, replay!, shell);
    await reaches(id, { state: "SUCCEEDED" });
    await reaches(other.id, { generation: other.generation });
    const delivery = ["ep7", "msg_e1_ep7", { name: "Zoë" }];
    assert.deepEqual(received.filter(([name]) => name === "ep7"), [delivery, delivery, delivery]);
    await reaches(await sendWebhook("moved", "e1", "{}"), { failures: 1 });
    await reaches(await sendWebhook("deleted", "e1", "{}"), { state: "SUCCEEDED" });

    // An endpoint that hangs blocks no other, and its request ends with the attempt.
    for (let event = 0; event < 12; event++) {
      await sendWebhook("slow", `e${event}`, "{}");
    }
    await until(() => received.filter(([name]) => name === "slow").length >= 4, "four requests hang");
    await reaches(await sendWebhook("ok", "e1", "{}"), { state: "SUCCEEDED" });
    assert.equal((await client.queues.get("webhooks")).running, 4);
    const hanging = await deliver.using({ timeout: 0.2, maxAttempts: 1 }).submit({ endpointId: "slow", deliveryId: "msg", body: "{}" });
    assert.ok(!(await reaches(hanging.id, { state: "DEAD", reason: "timed_out" })).ended[0]!.notStopped);
  });

  await suite.test("outgoing webhooks use the proxy, and keep a URL's secrets", async (t) => {
    const requests: unknown[] = [];
    const proxy = await serve(t, (request, response) => {
      requests.push([request.url, request.headers.authorization]);
      response.writeHead(403).end();
    });
    const internal = await serve(t, (_, response) => response.end());
    const program = `
      import { inspect } from "node:util";
      import { app } from "./myapp.mjs";
      import { deliver } from "./webhooks.mjs";
      import { Worker } from "taskraft";
      app.loadEndpoint = (url) => ({ url: url.replaceAll("*", "s3cret"), secret: "${SECRET}" });
      const worker = new Worker([deliver], { queues: ["proxied"] });
      for (const endpointId of ["http://shop:*%40@${internal}/hook?key=*", "http://shop:*/x@${internal}/"]) {
        const run = deliver.using({ queue: "proxied", maxAttempts: 1 }).run({ endpointId, deliveryId: "msg", body: "{}" });
        console.log(inspect(await run.catch((error) => error)));
      }
      await worker.stop();`;
    const env = { TASKRAFT_HTTP: master.http, HTTPS_PROXY: `http://${proxy}`, NO_PROXY: "*" };
    const output = await run(cwd, [process.execPath, "--input-type=module", "--eval", program], env);
    assert.deepEqual(requests, [[`http://${internal}/hook?key=s3cret`, `Basic ${btoa("shop:s3cret@")}`]]);
    assert.match(output, /HTTP 403.*invalid URL/s);
    assert.doesNotMatch(output, /s3cret/);
  });

  await suite.test("Knex binds the task of the outbox's statement", async () => {
    const program = `
      import knex from "knex";
      import { call, outboxInsert } from "taskraft";
      const { sql, values } = await outboxInsert("postgres", call("send"));
      const { bindings } = knex({ client: "pg" }).raw(sql, values).toSQL().toNative();
      console.log(JSON.parse(bindings[0]).kind);`;
    assert.equal(await run(cwd, [process.execPath, "--input-type=module", "--eval", program]), "send\n");
  });

  await suite.test("Sentry", async (t) => {
    const events: any[] = [];
    const address = await serve(t, async (request, response) => {
      const body = await buffer(request);
      const [, header, item] = String(request.headers["content-encoding"] === "gzip" ? gunzipSync(body) : body).split("\n");
      if (JSON.parse(header!).type === "event") events.push(JSON.parse(item!));
      response.end();
    });
    async function submit(outcome: unknown, options: Options = {}): Promise<number> {
      return (await client.submit(call("act", outcome, { queue: "jobs", maxAttempts: 2, backoff: [0.001, 0.001], ...options }))).id;
    }
    const want = [
      { task: await submit("fails"), attempt: 2, crumbs: ["fails"] },
      { task: await submit("permanent"), attempt: 1, crumbs: ["permanent"] },
      { task: await submit("overruns", { timeout: 0.2 }), attempt: 2, crumbs: ["overruns"] },
      { task: await submit(["invalid"]), attempt: 1, crumbs: [] },
    ];
    for (const outcome of ["fails", "fails", "fails", "shares", "shares", "shares"]) {
      want.push({ task: await submit(outcome), attempt: 2, crumbs: [outcome] });
    }
    const recovering = [await submit("recovers"), await submit("snoozes", { maxAttempts: 1 })];
    const cancelled = await submit("cancelled", { maxAttempts: 1 });

    const env = { ...process.env, TASKRAFT_HTTP: master.http, SENTRY_DSN: `http://key@${address}/1` };
    const worker = spawn(process.execPath, ["main.mjs"], { cwd, env, stdio: "ignore" });
    t.after(() => endProcess(worker, "SIGKILL"));
    await until(async () => (await client.task(cancelled).get()).progress, "the handler runs", 60);
    await client.task(cancelled).cancel();
    await reaches(cancelled, { state: "CANCELLED" });
    await Promise.all([...want.map(({ task }) => reaches(task, { state: "DEAD" })), ...recovering.map((id) => reaches(id, { state: "SUCCEEDED" }))]);
    worker.kill("SIGTERM");
    assert.equal(await ended(worker), 0);

    const got = events.map(({ contexts, breadcrumbs = [], tags }) => {
      assert.deepEqual([tags["taskraft.kind"], tags["taskraft.queue"]], ["act", "jobs"]);
      return { ...contexts.taskraft, crumbs: breadcrumbs.filter((one: any) => one.category === "own").map((one: any) => one.message) };
    });
    assert.deepEqual(got.toSorted((a, b) => a.task - b.task), want);
  });
});
