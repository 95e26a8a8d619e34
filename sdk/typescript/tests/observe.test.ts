/** Middleware, lifecycle events and OpenTelemetry. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { connect, type Middleware, Permanent, Snooze, task, TaskDead, traceWith, Unwell, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";
import { FRAMEWORKS, project } from "./projects.js";

const log = (): void => undefined;
let master: Master;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  connect({ masters: [master.http] });
});
after(() => master.close());

test("middleware wraps handlers, the first outermost", async (t) => {
  const order: string[] = [];
  const named = (name: string): Middleware => async (input, { kind }, next) => {
    order.push(`${name} ${kind} ${input}`);
    return `${name}(${await next()})`;
  };
  const final: Middleware = (_, __, next) => next().catch((cause) => Promise.reject(new Permanent("given up", { cause })));
  const half = task("half", { queue: "wrapped" }, (n: number) => (n % 2 === 0 ? n / 2 : Promise.reject(new RangeError("odd"))));
  const nap = task("nap", { queue: "wrapped" }, (_: undefined, { sleep }) => sleep("nap", 0.01).then(() => "awake"));
  const worker = new Worker([half, nap], { log, middleware: [named("a"), named("b"), final] });
  t.after(() => worker.stop());
  assert.deepEqual([await half.run(4), order], ["a(b(2))", ["a half 4", "b half 4"]]);
  await assert.rejects(half.run(3), (e) => e instanceof TaskDead && e.error === "given up\nCaused by: RangeError: odd");
  assert.equal(await nap.run(), "a(b(awake))"); // a middleware cannot turn a wait into a failure
});

test("a middleware that does not return next() keeps the handler's outcome", async (t) => {
  const styles: Record<string, Middleware> = {
    express: (_, __, next) => void next(),
    koa: async (_, __, next) => void (await next()),
    outlasting: (_, __, next) => {
      void next();
      return setImmediate().then(() => setImmediate("own"));
    },
    catching: (_, __, next) => next().catch(() => undefined),
  };
  for (const [queue, middleware] of Object.entries(styles)) {
    const job = task("job", { queue }, (ok: boolean) => setImmediate().then(() => ok || Promise.reject(new Permanent("no"))));
    const worker = new Worker([job], { log, middleware: [middleware] });
    t.after(() => worker.stop());
    assert.equal(await job.run(true), true, queue);
    assert.equal(await job.run(false).catch((e: TaskDead) => e.error), queue === "catching" ? undefined : "no", queue);
  }
});

test("a worker tells of its life", async () => {
  const told: string[] = [];
  const logged: string[] = [];
  const outcomes = [new Snooze(0.01), new Unwell("disk"), new Error("flaky")];
  const moody = task("moody", { queue: "told", backoff: [0.01, 0.01] }, (_: undefined, { number }) =>
    number <= outcomes.length ? Promise.reject(outcomes[number - 1]) : "fine",
  );
  const worker = new Worker([moody], { ttl: 3, log: (text) => logged.push(text), on: { ready: () => told.push("ready") } });
  for (const name of ["suspended", "released", "disconnected", "reconnected", "stopping", "stopped"] as const) {
    worker.on(name, () => told.push(name));
  }
  const broken = (): Promise<never> => Promise.reject(new Error("a bug"));
  worker
    .on("started", ({ attempt }) => told.push(`started ${attempt.number}`))
    .on("failed", ({ error, permanent }) => told.push(`failed ${error} ${permanent}`))
    .on("completed", ({ result }) => told.push(`completed ${result}`))
    .on("completed", broken)
    .on("failed", broken)
    .off("failed", broken);
  await worker.known;
  assert.equal(await moody.run(), "fine");
  await master.stop("SIGKILL");
  await until(() => told.includes("disconnected"), "the outage is noticed");
  await master.start();
  await until(() => told.includes("reconnected"), "its end is noticed");
  await worker.stop();
  const attempts = ["started 1", "suspended", "started 2", "released", "started 3", "failed Error: flaky false", "started 4", "completed fine"];
  assert.deepEqual([...new Set(told)], ["ready", ...attempts, "disconnected", "reconnected", "stopping", "stopped"]);
  assert.equal(logged.filter((text) => text.includes("a bug")).length, 1);
});

test("a result that is too large is a failure", async (t) => {
  const told: string[] = [];
  const large = task("large", { queue: "large" }, (bytes: number) => "x".repeat(bytes - 2));
  const worker = new Worker([large], { log })
    .on("completed", () => told.push("completed"))
    .on("failed", ({ error, permanent }) => told.push(`${/want at most 16777216/.test(String(error))} ${permanent}`));
  t.after(() => worker.stop());
  await large.run(65_537);
  await assert.rejects(large.run((16 << 20) + 1), TaskDead);
  assert.deepEqual(told, ["completed", "true true"]);
});

test("a large result that the masters allow stays inline", async (t) => {
  const binary = join(project(t, {}), "taskraft");
  writeFileSync(binary, `#!/bin/sh\nexec "${TASKRAFT}" "$@" --max-result 256KiB\n`, { mode: 0o755 });
  const own = await Master.open({ program: binary, port: MASTER + 10 });
  const large = task("large", { queue: "large" }, () => "x".repeat(100_000));
  const worker = new Worker([large], { log, client: own.client });
  t.after(() => worker.stop().finally(() => own.close()));
  const sent = await own.client.submit(large.call());
  assert.equal((await sent.result()).length, 100_000);
  assert.equal((await sent.get()).resultBlob, "");
});

test("one trace leads from a request through a submit to the handler and its own submit", async (t) => {
  const load = createRequire(join(FRAMEWORKS, "index.js"));
  const api = load("@opentelemetry/api");
  const { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } = load("@opentelemetry/sdk-trace-node");
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  traceWith(api);
  t.after(() => traceWith(undefined));
  const inner = task("inner", { queue: "traced", maxAttempts: 1 }, () => Promise.reject(new Error("broken")));
  const outer = task("outer", { queue: "traced" }, async () => {
    await inner.run().catch(() => undefined);
    return api.trace.getActiveSpan().spanContext().traceId;
  });
  const worker = new Worker([outer, inner], { log });
  t.after(() => worker.stop());
  const request = (): Promise<string[]> =>
    api.trace.getTracer("test").startActiveSpan("request", async (span: any) => [span.spanContext().traceId, await outer.run()]);
  const traces = await Promise.all([request(), request()]); // their submits share a request
  assert.notEqual(traces[0]![0], traces[1]![0]);
  for (const [caller, handler] of traces) {
    assert.equal(handler, caller);
    const spans = exporter.getFinishedSpans().filter((span: any) => span.spanContext().traceId === caller);
    assert.deepEqual(spans.map((span: any) => [span.name, span.attributes["taskraft.kind"], span.kind, span.status.message]).sort(), [
      ["taskraft.run", "inner", api.SpanKind.CONSUMER, "broken"],
      ["taskraft.run", "outer", api.SpanKind.CONSUMER, undefined],
      ["taskraft.submit", "inner", api.SpanKind.PRODUCER, undefined],
      ["taskraft.submit", "outer", api.SpanKind.PRODUCER, undefined],
    ]);
  }
});
