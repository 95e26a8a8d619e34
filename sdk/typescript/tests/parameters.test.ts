/**
 * Every sample, in every parameter of a plain task, has its expected effect, or the call names the parameter in an error.
 * A call that released versions accept may warn instead.
 *
 * The tables have a key for each member of a public type, so a new option without an expectation does not compile.
 */

import assert from "node:assert/strict";
import { after, before, mock, test } from "node:test";
import { isDeepStrictEqual } from "node:util";

import type { Attempt, BatchOptions, BroadcastOptions, Changes, Client, Json, Options, RequestOptions, ScheduleOptions } from "taskraft";
import { call, connect, RetryAfter, Snooze, task, Worker } from "taskraft";
import { Master } from "taskraft/testing";
import { parseSeconds } from "../dist/core/durations.js";
import { until } from "./mocks.js";
import { MASTER, TASKRAFT } from "./places.js";
import { type Sample, SAMPLES } from "./samples.js";

/** Returns the effect that a sample must have, as the API's JSON, or undefined if the sample must be reported. */
type Expectation = (sample: Sample) => unknown;

const CENTURY = 100 * 365 * 86400;
const MONTH = 30 * 86400;
const ABSENT = null; // the expectation for a field that the API leaves out

const within = (value: number | undefined, least: number, most: number): value is number => value !== undefined && value >= least && value <= most;
const secondsOf = ({ seconds, number }: Sample): number | undefined => seconds ?? number;
const key: Expectation = ({ text }) => text;
const name = (form: RegExp): Expectation => ({ text }) => (text !== undefined && form.test(text) ? text : undefined);
const queue: Expectation = (sample) => (typeof sample.make() === "string" ? name(/^[a-z0-9]+$/)(sample) : undefined);
const integer = (least: number, most: number): Expectation => ({ number }) => (within(number, least, most) && Number.isInteger(number) ? number : undefined);
const span = (least: number, most: number): Expectation => (sample) => (within(secondsOf(sample), least, most) ? secondsOf(sample) : undefined);
const orAbsent = (expect: Expectation): Expectation => (sample) => (expect(sample) === 0 || expect(sample) === false ? ABSENT : expect(sample));
const time: Expectation = (sample) => sample.time?.toISOString().replace(".000", "");
const flag = orAbsent((sample) => sample.flag);
const fields: Expectation = (sample) => (isDeepStrictEqual(sample.fields, {}) ? ABSENT : sample.fields);
const kinds: Expectation = (sample) => sample.kinds;
const none: Expectation = () => undefined; // a choice of words, or a value that no sample is

const OPTIONS: Record<keyof Options, Expectation> = {
  queue,
  priority: integer(-100, 100),
  delay: (sample) => (within(secondsOf(sample), -CENTURY, 0) ? ABSENT : span(0, CENTURY)(sample)),
  runAt: time,
  timeout: span(0.001, MONTH),
  maxAttempts: integer(1, 100),
  backoff: ({ items, make }) => (items?.length === 2 ? { base: "1s", max: "2s" } : make() === "5m" ? { base: "300s", max: "300s" } : undefined),
  expiresIn: span(0.001, CENTURY),
  requestId: key,
  retain: span(1, CENTURY / 100),
  require: fields,
  concurrencyKey: key,
  uniqueKey: key,
  uniqueUntil: none,
  labels: fields,
  after: ({ items }) => items?.map(String),
  afterItems: none,
  afterPolicy: none,
  onSuccess: kinds,
  onDead: kinds,
  followUp: kinds,
  onExisting: none,
  atLatest: span(0.001, CENTURY),
  needs: fields,
  deadline: span(0.001, CENTURY),
  completeOutput: flag,
};

/** The options that another option requires. */
const COMPANIONS: Partial<Record<keyof Options, Options>> = {
  atLatest: { uniqueKey: "debounced", onExisting: "replace" },
};

const CHANGES: Record<keyof Changes, Expectation> = {
  queue,
  priority: OPTIONS.priority,
  delay: (sample) => (within(secondsOf(sample), -CENTURY, 0) ? 0 : span(0, CENTURY)(sample)),
  runAt: time,
  keepStart: none, // only a retry takes it
  timeout: OPTIONS.timeout,
  maxAttempts: OPTIONS.maxAttempts,
};

const SCHEDULE: Record<Exclude<keyof ScheduleOptions, keyof RequestOptions> | "name" | "cron", Expectation> = {
  name: name(/^[A-Za-z0-9][\w.-]*$/),
  cron: none,
  timeZone: ({ zone }) => zone,
  misfire: none,
  maxMisfires: (sample) => (sample.make() === 0 ? 10 : typeof sample.make() === "number" ? integer(1, 1000)(sample) : undefined),
  overlap: none,
  jitter: orAbsent(span(0, 3600)),
  start: time,
  end: time,
  runAtCreate: flag,
  paused: flag,
  replace: (sample) => (sample.flag === undefined ? undefined : ABSENT),
};

const BATCH: Record<Exclude<keyof BatchOptions, keyof RequestOptions>, Expectation> = {
  name: key,
  onSuccess: kinds,
  followUp: kinds,
  keepResults: span(1, MONTH),
};

const BROADCAST: Record<Exclude<keyof BroadcastOptions, keyof RequestOptions>, Expectation> = {
  workers: fields,
  acks: orAbsent(integer(0, 1000)),
  deadline: span(0.001, MONTH),
  lateJoiners: flag,
};

let master: Master;
let client: Client;

before(async () => {
  master = await Master.open({ program: TASKRAFT, port: MASTER });
  client = connect({ masters: [master.http] });
  await client.submitMany([call("first"), call("second"), call("third")]); // the dependencies 1 to 3
});
after(() => master.close());

function snakeCase(camel: string): string {
  return camel.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Returns a field of the API's JSON in the form of an expectation. */
function observed(record: Json, parameter: string): unknown {
  const value = record[snakeCase(parameter)] ?? ABSENT;
  if (Array.isArray(value)) {
    return value.map((item) => item.kind ?? item);
  }
  return typeof value === "string" && /^[\d.]+s$/.test(value) ? parseFloat(value) : value;
}

/** Returns the options of a task that its record has only as times. */
function startOf({ submit_time, eligible_time, expire_time }: Json): Json {
  const sinceSubmit = (later: string): number | undefined => (Date.parse(later) - Date.parse(submit_time)) / 1000 || undefined;
  return { delay: sinceSubmit(eligible_time), run_at: eligible_time, expires_in: sinceSubmit(expire_time) };
}

/** Sends every sample in one parameter. `send` returns the effect. */
async function checkParameter(parameter: string, expect: Expectation, send: (value: any) => Promise<unknown>, alias = parameter): Promise<void> {
  const names = new RegExp(`\\b(${parameter}|${snakeCase(parameter)}|${alias})\\b`);
  const faults: string[] = [];
  for (const [title, sample] of Object.entries(SAMPLES)) {
    if (sample.make() === null) {
      continue; // it counts as not given
    }
    const outcome = await send(sample.make()).then((effect) => ({ effect, error: undefined }), (error: Error) => ({ effect: undefined, error }));
    const want = expect(sample);
    const reported = outcome.error && names.test(outcome.error.message);
    const worked = !outcome.error && isDeepStrictEqual(outcome.effect, want);
    if (want === undefined ? !reported : !worked) {
      faults.push(`${title}: got ${outcome.error ?? JSON.stringify(outcome.effect)}, want ${JSON.stringify(want) ?? "an error"}`);
    }
  }
  assert.deepEqual(faults, []);
}

for (const [parameter, expect] of Object.entries(OPTIONS)) {
  test(`the task option ${parameter}`, () =>
    checkParameter(parameter, expect, async (value) => {
      const made = call("a", 1, { ...COMPANIONS[parameter as keyof Options], [parameter]: value });
      const submitted = await client.submit(made);
      const record = await submitted.record();
      const { spec } = record;
      if (spec.unique_key) {
        await submitted.cancel(); // the next sample may have the same key
      }
      const unrecorded = { at_latest: parseSeconds(made.spec().atLatest) }; // as the master has accepted it
      return observed({ ...spec, ...startOf(record), ...unrecorded }, parameter);
    }));
}

test("the value of a label", () =>
  checkParameter("labels", (sample) => ("label" in sample ? sample.label : sample.text), async (value) => {
    const submitted = await client.submit(call("a", 1, { labels: { tenant: value } }));
    return (await submitted.record()).spec.labels?.tenant;
  }));

for (const [parameter, expect] of Object.entries(CHANGES)) {
  test(`the change ${parameter}`, async () => {
    const submitted = await client.submit(call("a", 1, { delay: "1d" }));
    await checkParameter(parameter, expect, async (value) => {
      const change = mock.method(client.masters, "change");
      await submitted.update({ [parameter]: value }).finally(() => change.mock.restore());
      const { spec, eligible_time } = await submitted.record();
      if (parameter === "delay") {
        return parseSeconds((change.mock.calls[0]!.arguments[2] as Json).delay); // the record has only a time, which depends on the clock
      }
      return parameter === "runAt" ? eligible_time : observed(spec, parameter);
    }, parameter === "keepStart" ? "changes" : parameter);
  });
}

for (const [parameter, expect] of Object.entries(SCHEDULE)) {
  test(`the ${parameter} of a schedule`, () =>
    checkParameter(parameter, expect, async (value) => {
      const given = { name: "nightly", cron: "0 0 1 1 *", misfire: parameter === "maxMisfires" ? "all" : "last", [parameter]: value };
      const { name: scheduleName, cron, ...options } = given;
      const schedule = await client.schedule(scheduleName, cron, call("a"), options);
      await client.unschedule(scheduleName);
      return observed({ ...schedule.spec, ...schedule, start: schedule.spec.start_time, end: schedule.spec.end_time }, parameter);
    }));
}

for (const [parameter, expect] of Object.entries(BATCH)) {
  test(`the batch option ${parameter}`, () =>
    checkParameter(parameter, expect, async (value) => {
      const request = mock.method(client.masters, "call");
      await client.batch(new Set([call("a")]) as never, { [parameter]: value }).finally(() => request.mock.restore());
      // A batch's record lacks these options, so this reads the request that the master has accepted.
      const sent = JSON.parse(String(request.mock.calls[0]!.arguments[2]).split("\n")[0]!).batch[parameter];
      return parameter === "keepResults" ? parseSeconds(sent) : observed({ sent }, "sent");
    }));
}

for (const [parameter, expect] of Object.entries(BROADCAST)) {
  const field = { workers: "selector", acks: "require" }[parameter] ?? parameter;
  test(`the broadcast option ${parameter}`, () =>
    checkParameter(parameter, expect, async (value) => {
      const { id } = await client.broadcast(call("a"), { [parameter]: value });
      return observed((await client.task(id).record()).spec.broadcast ?? {}, field);
    }, field));
}

type Methods = { [Name in keyof Attempt]: Attempt[Name] extends (...args: never[]) => unknown ? Name : never }[keyof Attempt];
type WorkflowMethods = "step" | "stepKey" | "sleep" | "waitSignal" | "nextSignal" | "nextRequest" | "publish" | "mayFinish" | "callTask" | "fanOut" | "inputs" | "saga" | "restart" | "shouldRestart";

/** Each method of an attempt, with a value in each of its parameters. */
const REPORTS: Record<Exclude<Methods, WorkflowMethods>, (value: any) => unknown[][]> = {
  progress: (value) => [[0.5, value], [value]],
  progressOf: (value) => [[1, 2, value], [value, 14], [7, value], [value, value]],
  write: (value) => [[value]],
  writeError: (value) => [[value]],
  drainOutput: () => [[]],
};

test("no report fails its task or a heartbeat", async (t) => {
  const logged: string[] = [];
  const sent: Json[] = [];
  const cases = Object.entries(SAMPLES).flatMap(([title, sample]) =>
    Object.entries(REPORTS).flatMap(([method, argumentsOf]) => argumentsOf(sample.make()).map((args) => ({ title, method, args }))),
  );
  const report = task("report", { queue: "reports", maxAttempts: 1 }, async (index: number, attempt) => {
    const { method, args } = cases[index]!;
    await (attempt as any)[method](...args);
    sent[index] = (attempt as any).live?.latest;
  });
  const worker = new Worker([report], { slots: 64, log: (text) => logged.push(text) });
  t.after(() => worker.stop());
  await Promise.all(cases.map((_, index) => report.run(index)));
  assert.deepEqual(logged.slice(1), []);
  cases.forEach(({ title, method, args }, index) => {
    // Released masters reject a heartbeat with any other progress.
    const { fraction = 0, done = "0", total = "0", message = "" } = sent[index] ?? {};
    assert.ok(within(fraction, 0, 1) && /^\d+$/.test(done + total) && Number(done) <= Number(total) && Buffer.byteLength(message) <= 256, title);
    const { number } = SAMPLES[title]!;
    if (method === "progress" && args.length === 1 && title !== "Infinity") {
      assert.equal(sent[index]?.fraction, number === undefined ? undefined : Math.min(Math.max(number, 0), 1), title);
    }
  });
});

test("only a result without a JSON form makes its task DEAD", async (t) => {
  const produce = task("produce", { queue: "results" }, (title: string) => SAMPLES[title]!.make());
  const worker = new Worker([produce], { log: () => undefined });
  t.after(() => worker.stop());
  for (const [title, sample] of Object.entries(SAMPLES)) {
    if (sample.noJson) {
      await assert.rejects(produce.run(title), /the result cannot be sent/, title);
    } else {
      const result = await produce.run(title);
      assert.ok(!("json" in sample) || isDeepStrictEqual(result, sample.json), `${title}: got ${JSON.stringify(result)}`);
    }
  }
});

test("no delay of a snooze or a retry makes its task DEAD", async (t) => {
  const errors = { Snooze, RetryAfter };
  const postpone = task("postpone", { queue: "delays", backoff: [600, 600] }, ([type, title]: [keyof typeof errors, string], { number }) => {
    if (number === 1) {
      throw new errors[type](SAMPLES[title]!.make() as never);
    }
  });
  const worker = new Worker([postpone], { log: () => undefined });
  t.after(() => worker.stop());
  const check = async (type: keyof typeof errors, title: string): Promise<void> => {
    const submitted = await postpone.submit([type, title]);
    await until(async () => (await submitted.get()).ended.length > 0, `${type} with ${title}`);
    const { state, failures } = await submitted.get();
    const snoozes = type === "Snooze" && !(await submitted.get()).ended[0]!.error.startsWith("TypeError: delay: got an object");
    assert.deepEqual([state === "DEAD", failures], [false, snoozes ? 0 : 1], `${type} with ${title}`);
  };
  await Promise.all(Object.keys(SAMPLES).flatMap((title) => [check("Snooze", title), check("RetryAfter", title)]));
});
