/** Submitting tasks, and whatever else a program asks the masters for. */

import { Batches } from "../admin/batches.js";
import { Admin } from "../admin/cluster.js";
import { DeadLetters } from "../admin/dead.js";
import { type EventOptions, events } from "../admin/events.js";
import { Queues } from "../admin/queues.js";
import { Schedules } from "../admin/schedules.js";
import { Tasks } from "../admin/tasks.js";
import { Workers } from "../admin/workers.js";
import * as is from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { toSeconds } from "../core/durations.js";
import { Refused } from "../core/errors.js";
import { withWarnings } from "../core/log.js";
import { now } from "../core/pause.js";
import type { EventRecord } from "../core/records.js";
import { shared } from "../core/shared.js";
import { checkInline, isLarge } from "../core/size-limits.js";
import type { Json, Sent } from "../core/values.js";
import { Batch } from "../tasks/batch.js";
import { BROADCAST, Broadcast, type BroadcastOptions, toBroadcast } from "../tasks/broadcast.js";
import { type Call, callbacksOf, checkInputs, type Definition, duration, type Duration, OPTIONS } from "../tasks/call.js";
import { type ByKey, findByRequestId, inScope, type KeyScope, keyOf, SCOPE, toByKey } from "../tasks/key-scope.js";
import { ASK, type AskOptions, Recipient, type ValueOptions } from "../tasks/recipient.js";
import { findKeys } from "../tasks/recipient-keys.js";
import { createSchedule, SCHEDULE, type ScheduleOptions, scheduleSpec } from "../tasks/schedules.js";
import { SEND_SIGNAL, type SendSignalOptions, Submitted, toSignal } from "../tasks/submitted.js";
import { checked, named, query, toId } from "../transport/api.js";
import { sendBatch } from "../transport/batch-submit.js";
import type { Masters } from "../transport/masters.js";
import { uniqueHex } from "../transport/numbers.js";
import { Payloads } from "../transport/payloads.js";
import { fromEnvironment, SETTINGS, type Settings } from "../transport/settings.js";
import { bounds, REQUEST, type RequestOptions } from "../transport/timeouts.js";
import * as bulk from "./bulk.js";
import { type ClustersFile, Places } from "./reachable-clusters.js";
import { warnOfOwnTask, withSubmitter } from "./running-task.js";

/** The result of a call. For calls of different tasks, it is a union. */
type ResultOf<One> = One extends Call<infer Result> ? Result : never;

/** Names the definition of an encrypted task, which has its keys. Without it, a signal or a request has to look for them. */
export interface WithDefinition {
  task?: Definition<unknown> | undefined;
}

/** What follows a batch. */
export interface BatchOptions extends RequestOptions {
  name?: string;
  /** Submitted when all have succeeded. */
  onSuccess?: readonly Call<unknown>[];
  /** Submitted when all have ended. */
  followUp?: readonly Call<unknown>[];
  /** Keeps every result until this long after the batch has finished, whatever the retention limits of the queues. */
  keepResults?: Duration;
}

const BATCH: is.Shape<BatchOptions> = { ...REQUEST, name: is.anyText, onSuccess: is.calls, followUp: is.calls, keepResults: is.anyDuration };
const DEFINITION = { task: is.rule("a task", (value) => typeof value?.kind === "string") };
const TRIGGER = { ...REQUEST, fireTime: is.anyDate };

/**
 * A program's way to the masters.
 *
 * With several clusters a task goes to that of its queue, and what follows from it to the same. What has
 * no queue, such as the name of a schedule, is for a client of one cluster.
 */
export class Client {
  readonly #places: Places;
  readonly #names: string[]; // of its clusters

  constructor(settings?: Settings | ClustersFile);
  /** @internal */
  constructor(settings: undefined, shared: { places: Places; names: string[] });
  constructor(settings?: Settings | ClustersFile, shared?: { places: Places; names: string[] }) {
    let places = shared?.places;
    if (!places) {
      settings ??= fromEnvironment();
      is.requireOptionsOrNull("Client settings", settings, SETTINGS);
      places = new Places(settings, toSeconds(settings.timeout ?? 60));
    }
    this.#places = places;
    this.#names = shared?.names ?? places.names;
  }

  /** Sends raw requests to the masters of the only cluster, for routes that have no method here. */
  get masters(): Masters {
    if (this.#names.length > 1) {
      throw new TypeError(`there are several clusters (${this.#names.join(", ")}): want client.cluster(NAME)`);
    }
    return this.#places.masters(this.#names[0]!);
  }

  /** Returns a client of one of several clusters, by its name. */
  cluster(name: string): Client {
    if (!this.#names.includes(name)) {
      throw new TypeError(`there is no cluster "${name}": want ${this.#names.join(", ")}`);
    }
    return new Client(undefined, { places: this.#places, names: [name] });
  }

  /** @internal Returns the masters of each cluster that has some of these queues, with those. */
  forQueues(queues: readonly string[]): [masters: Masters, queues: string[]][] {
    const has = (name: string, queue: string): boolean => this.#places.clusters?.places(queue).includes(name) ?? true;
    const nowhere = queues.find((queue) => !this.#names.some((name) => has(name, queue)));
    if (nowhere !== undefined) {
      const at = this.#places.clusters!.places(nowhere)[0];
      throw new TypeError(`queue ${nowhere} is in cluster ${at}, and this client is for ${this.#names.join(", ")}`);
    }
    const found = this.#names.map((name): [string, string[]] => [name, queues.filter((q) => has(name, q))]);
    return found.filter(([, some]) => some.length > 0).map(([name, some]) => [this.#places.masters(name), some]);
  }

  /** @internal Returns the masters of the cluster that has the call's queue. */
  mastersFor(call: Call<unknown>): Masters {
    return this.#of([call]);
  }

  /** @internal Throws if a task of a cluster may not be followed by one of this queue. */
  checkFollowing(cluster: string, queue: string | undefined): void {
    this.#places.clusters?.checkFollowing(cluster, [{ options: queue ? { queue } : {} }]);
  }

  /** Returns the masters to whom calls go together, with what follows them. */
  #of(calls: readonly Call<unknown>[], following: readonly Call<unknown>[] = []): Masters {
    if (!this.#places.clusters) {
      return this.masters;
    }
    const home = this.#places.clusters.home(calls, following);
    if (!this.#names.includes(home)) {
      throw new TypeError(`these tasks belong to cluster ${home}, and this client is for ${this.#names.join(", ")}`);
    }
    return this.#places.masters(home);
  }

  /** Closes connections that are not in use. */
  close(): void {
    this.#places.close(this.#names);
  }

  /** Submits a task. When it returns, the task is on the disks of a majority. Concurrent submits share requests. */
  async submit<Result>(call: Call<Result>, options?: RequestOptions): Promise<Submitted<Result>> {
    const checking = checkInputs([call]);
    const masters = this.#of([call]);
    const limit = masters.limit(submitBounds(options));
    const spec = withSubmitter(call.spec(), masters.cluster);
    if (checking) {
      await checking;
      limit.signal?.throwIfAborted();
    }
    const span = shared.tracing?.submit({ "taskraft.queue": spec.queue || "default", "taskraft.kind": spec.kind });
    try {
      const task = span ? { ...span.fields, ...spec } : spec;
      // Positions would refer to the tasks of other callers, and an upload would hold them up.
      const alone = spec.afterItems || spec.after_items || isLarge(spec.payload);
      const sending = alone ? new Payloads(masters, limit).post("/v1/tasks", task) : masters.submitter.submit(JSON.stringify(task), limit);
      const { id, existing, replaced } = await sending;
      span?.end({ "taskraft.task": Number(id) });
      const submitted = new Submitted<Result>(masters, Number(id), existing, replaced).withKeys(call.keys);
      warnOfOwnTask(call, submitted);
      return submitted;
    } catch (e) {
      span?.fail(e);
      span?.end();
      throw e;
    }
  }

  /**
   * Submits tasks, up to 1,000 and 900 KiB at a time: of these all are accepted or none. If a later request fails, the
   * error's `submitted` has the tasks before it.
   */
  submitMany<Result>(calls: readonly Call<Result>[], options?: RequestOptions): Promise<Submitted<Result>[]>;
  submitMany<Calls extends readonly Call<unknown>[]>(calls: Calls, options?: RequestOptions): Promise<Submitted<ResultOf<Calls[number]>>[]>;
  async submitMany<Result>(given: readonly Call<Result>[], options?: RequestOptions): Promise<Submitted<Result>[]> {
    const calls = listCalls(given);
    await checkInputs(calls);
    const masters = this.#of(calls);
    const limit = masters.limit(submitBounds(options));
    return traced(calls, async (trace) => {
      const accepted: Submitted<Result>[] = [];
      const payloads = new Payloads(masters, limit);
      const all = bulk.divide(await payloads.refer(specsOf(calls, trace).map((spec) => withSubmitter(spec, masters.cluster))));
      bulk.checkPositions(all, calls.length);
      for (const part of all) {
        const { ids, existing = [], replaced = [] } = await payloads
          .supply(part.specs, () => masters.change("POST", "/v1/tasks:batch", bulk.request(part, accepted), { limit }))
          .catch((e: unknown) => Promise.reject(bulk.partialFailure(e, accepted)));
        limit.renew(now());
        (ids as string[]).forEach((id, i) => {
          const call = calls[accepted.length]!;
          const submitted = new Submitted<Result>(masters, Number(id), existing[i], replaced[i]).withKeys(call.keys);
          warnOfOwnTask(call, submitted);
          accepted.push(submitted);
        });
      }
      return accepted;
    });
  }

  /** Submits up to 100,000 tasks as one batch: all are accepted or none. */
  batch<Result>(calls: readonly Call<Result>[], options?: BatchOptions): Promise<Batch<Result>>;
  batch<Calls extends readonly Call<unknown>[]>(calls: Calls, options?: BatchOptions): Promise<Batch<ResultOf<Calls[number]>>>;
  async batch<Result>(given: readonly Call<Result>[], options: BatchOptions = {}): Promise<Batch<Result>> {
    const calls = listCalls(given);
    const request = bounds("batch()", options, BATCH);
    const { name = "", keepResults } = is.converted(options, BATCH);
    is.requireWritable({ name, keepResults }, BATCH);
    const onSuccess = callbacksOf("onSuccess", options.onSuccess);
    const followUp = callbacksOf("followUp", options.followUp);
    await checkInputs([...calls, ...onSuccess, ...followUp]);
    const masters = this.#of(calls, [...onSuccess, ...followUp]);
    const limit = masters.limit(request);
    const batch = {
      name,
      requestId: uniqueHex(16), // it may have to be sent again
      onSuccess: onSuccess.map((c) => checkInline(c.spec(), "a callback")),
      followUp: followUp.map((c) => checkInline(c.spec(), "a callback")),
      keepResults: keepResults === undefined ? undefined : duration(keepResults),
    };
    const answer = await traced(calls, async (trace) => {
      const payloads = new Payloads(masters, limit);
      const specs = await payloads.refer(specsOf(calls, trace));
      await payloads.upload(specs);
      const messages = [JSON.stringify({ batch }), ...bulk.divide(specs).map(({ texts }) => bulk.message(texts))];
      return withWarnings(await payloads.supply(specs, () => sendBatch(masters, messages, limit)));
    });
    const made = new Batch<Result>(masters, Number(answer.id), Number(answer.first_task ?? 0), calls.length);
    made.tasks.forEach((task, i) => task.withKeys(calls[i]!.keys));
    return made;
  }

  /** Runs a task on every worker that matches, whether or not it has a free slot. */
  async broadcast<Result>(call: Call<Result>, options: BroadcastOptions = {}): Promise<Broadcast<Result>> {
    const request = bounds("broadcast()", options, BROADCAST);
    await checkInputs([call]);
    const masters = this.#of([call]);
    const spec = { ...checkInline(call.spec(), "a broadcast"), broadcast: toBroadcast(options) };
    const { id } = await traced([call], (trace) => masters.change("POST", "/v1/tasks", { ...trace, ...spec }, request));
    return new Broadcast<Result>(masters, Number(id)).withKeys(call.keys);
  }

  /**
   * Submits the task at each time of a rule, such as "30 2 * * MON-FRI" or "@every 90s", and returns
   * the schedule. To call it again with the same is no error.
   */
  async schedule(name: string, cron: string, call: Call<unknown>, options: ScheduleOptions = {}): Promise<Json> {
    const request = bounds("schedule()", options, SCHEDULE);
    const { paused = false, replace = true } = is.converted(options, SCHEDULE);
    await checkInputs([call]);
    const fields = { name: asText(name), replace, paused };
    is.requireWritable(fields, SCHEDULE);
    return createSchedule(this.mastersFor(call), { ...fields, spec: scheduleSpec(cron, call, options) }, request);
  }

  /** Deletes a schedule. Tasks that it has made go on. */
  async unschedule(name: string, options?: RequestOptions): Promise<void> {
    await this.masters.change("DELETE", `/v1/schedules/${named(name)}`, undefined, bounds("unschedule()", options));
  }

  /** Submits the task of a schedule now. Its handler sees `fireTime` as the scheduled time. */
  async trigger(name: string, options?: RequestOptions & { fireTime?: Date }): Promise<Submitted<unknown>> {
    const request = bounds("trigger()", options, TRIGGER);
    const body = { fireTime: is.converted(options ?? {}, TRIGGER).fireTime?.toISOString() };
    const answer = await this.masters.change("POST", `/v1/schedules/${named(name)}:trigger`, body, request);
    return new Submitted(this.masters, Number(answer.task));
  }

  /** Sends a signal to a task, or to the unfinished task that has a unique key: see Submitted.signal. */
  async signal(task: number | ByKey, name: string, value?: unknown, options?: SendSignalOptions & WithDefinition): Promise<void> {
    const request = bounds("signal()", options, { ...SEND_SIGNAL, ...DEFINITION });
    const definition = options?.task;
    const which = typeof task === "object" ? toByKey(task, definition?.kind) : task;
    const keys = definition ? definition.handling?.keys : await findKeys(this.masters, which, name, request);
    const body = toSignal(name, value, options, keys);
    if (typeof which !== "object") {
      await this.masters.change("POST", `/v1/tasks/${which}:signal`, body, request);
      return;
    }
    const { uniqueKey } = which;
    await inScope(which, (fields) => this.masters.change("POST", "/v1/tasks:signal", { ...body, uniqueKey, ...fields }, request));
  }

  /**
   * Signal-with-start: sends a signal to the unfinished task that has the call's `uniqueKey`, and submits the call first
   * if there is none. It does both or neither. `existing` is false if the task is new.
   */
  async signalWithStart<Result>(call: Call<Result>, name: string, value?: unknown, options?: SendSignalOptions): Promise<Submitted<Result>> {
    await checkInputs([call]);
    const uniqueKey = keyOf(call.options.uniqueKey);
    const masters = this.#of([call]);
    const request = bounds("signal()", options, SEND_SIGNAL);
    const body = toSignal(name, value, options, call.keys);
    const send = (trace: Json | undefined): Promise<Json> => {
      const start = { ...trace, ...call.spec() };
      return new Payloads(masters, masters.limit(request)).post("/v1/tasks:signal", start, () => ({ ...body, uniqueKey, start }));
    };
    const { id, started } = await traced([call], send);
    return new Submitted<Result>(masters, Number(id), !started).withKeys(call.keys);
  }

  /** Returns the latest value that a task has published: see Submitted.value. A unique key also finds the newest finished task. */
  async value<Value = unknown>(task: number | ByKey, name: string, options: ValueOptions & WithDefinition = {}): Promise<Value> {
    checked("value()", options, DEFINITION);
    return this.#recipient(task, options).value(name) as Promise<Value>;
  }

  /** Yields the values that a task publishes: see Submitted.watchValue. */
  watchValue<Value = unknown>(task: number | ByKey, name: string, options: ValueOptions & WithDefinition = {}): AsyncGenerator<Value, void, void> {
    checked("watchValue()", options, DEFINITION);
    return this.#recipient(task, options).watch(name);
  }

  /** Sends a task a request, and returns its answer: see Submitted.ask. By a unique key, a repeated request also finds a finished task. */
  async ask<Answer = unknown>(task: number | ByKey, name: string, value?: unknown, options: AskOptions & WithDefinition = {}): Promise<Answer> {
    checked("ask()", options, { ...ASK, ...DEFINITION });
    const recipient = this.#recipient(task, options);
    if (!options.task) {
      await recipient.findKeys(name);
    }
    return recipient.ask(name, value, options.requestId) as Promise<Answer>;
  }

  /** Asks the unfinished task that has the call's `uniqueKey`, and submits the call first if there is none. It does both or neither. */
  async askWithStart<Answer = unknown>(call: Call<unknown>, name: string, value?: unknown, options: AskOptions = {}): Promise<Answer> {
    checked("askWithStart()", options, ASK);
    await checkInputs([call]);
    const recipient = new Recipient(this.#of([call]), { uniqueKey: keyOf(call.options.uniqueKey) }, call.keys, options);
    return traced([call], (trace) => recipient.ask(name, value, options.requestId, { ...trace, ...call.spec() }) as Promise<Answer>);
  }

  #recipient(task: number | ByKey, options: ValueOptions & WithDefinition): Recipient {
    const which = typeof task === "object" ? toByKey(task, options.task?.kind) : toId(task);
    return new Recipient(this.masters, which, options.task?.handling.keys, options);
  }

  /** Returns the unfinished task that has a unique key, if there is one. `task` is its definition, as for `task`. */
  async find<Result = unknown>(
    uniqueKey: string,
    options: RequestOptions & KeyScope & { task?: Definition<Result> } = {},
  ): Promise<Submitted<Sent<Result>> | undefined> {
    const request = checked("find()", options, { ...DEFINITION, ...SCOPE });
    const { queue, kind = options.task?.kind } = options;
    try {
      const { id } = await inScope({ queue, kind }, (fields) => this.masters.get(`/v1/tasks:find?${query({ unique_key: keyOf(uniqueKey), ...fields })}`, request));
      return this.task(id, options.task);
    } catch (e) {
      if (e instanceof Refused && e.reason === "TASK_NOT_FOUND") {
        return undefined;
      }
      throw e;
    }
  }

  /**
   * Returns the newest task that was submitted with a `requestId`, in any state and also from the archive. Needs
   * feature level 8.
   *
   * @param requestId The task's name: the option `requestId` of its submit.
   * @param options `task` is the task's definition, which supplies the kind, the result's type and the keys of an
   *   encrypted task. `queue` and `kind` narrow the look-up. With several clusters, those of `queue` are asked, or
   *   else those of the definition's queue. `timeout` and `signal` bound the call.
   * @throws `Refused` with the reason TASK_NOT_FOUND if no task has the name, KEY_AMBIGUOUS if several queues or kinds
   *   have it, or LEVEL_REFUSED if the masters are too old.
   * @example
   * ```ts
   * import assert from "node:assert/strict";
   * import { client, task } from "taskraft";
   * import { inline } from "taskraft/testing";
   *
   * const double = task("double", (n: number) => 2 * n);
   * const mode = inline([double]);
   * await double.using({ requestId: "order-17" }).submit(21);
   * const found = await client().byRequestId("order-17", { task: double });
   * assert.equal(await found.result(), 42);
   * mode.close();
   * ```
   */
  async byRequestId<Result = unknown>(
    requestId: string,
    options: RequestOptions & KeyScope & { task?: Definition<Result> } = {},
  ): Promise<Submitted<Sent<Result>>> {
    const request = checked("byRequestId()", options, { ...DEFINITION, ...SCOPE });
    const { task, queue, kind = task?.kind } = options;
    const isRouted = this.#names.length > 1 && (queue || task);
    const clients = isRouted ? this.#places.clusters!.places(queue || task?.options.queue).map((name) => this.cluster(name)) : [this];
    let notFound: unknown;
    for (const one of clients) {
      try {
        return one.task(await findByRequestId(one.masters, requestId, { queue, kind }, request), task);
      } catch (e) {
        if (!(e instanceof Refused && e.reason === "TASK_NOT_FOUND")) {
          throw e;
        }
        notFound = e; // the queue may be moving, and the task may be in the previous cluster
      }
    }
    throw notFound;
  }

  /**
   * Returns a task by its id, without a request: to read it, wait for it, follow, cancel or retry it. Its
   * definition gives the result its type, and has the keys of an encrypted task.
   */
  task<Result = unknown>(id: number | string | bigint, definition?: Definition<Result>): Submitted<Sent<Result>> {
    const task = new Submitted<Sent<Result>>(this.masters, toId(id));
    return definition ? task.withKeys(definition.handling.keys) : task;
  }

  /** Yields the events of the cluster in order, and waits for more. */
  events(options: EventOptions = {}): AsyncGenerator<EventRecord, void, void> {
    return events(this.masters, options);
  }

  /** Searches, counts and cancels tasks. */
  get tasks(): Tasks {
    return new Tasks(this.masters);
  }

  /** Inspects and retries the dead-letter queue. */
  get dead(): DeadLetters {
    return new DeadLetters(this.masters);
  }

  /** Inspects and configures queues. */
  get queues(): Queues {
    return new Queues(this.masters);
  }

  /** Inspects, pauses, resumes and backfills schedules. */
  get schedules(): Schedules {
    return new Schedules(this.masters);
  }

  /** Finds batches. */
  get batches(): Batches {
    return new Batches(this.masters);
  }

  /** Inspects, drains and removes workers. */
  get workers(): Workers {
    return new Workers(this.masters);
  }

  /** Inspects and changes the set of masters. */
  get admin(): Admin {
    return new Admin(this.masters);
  }
}

/** Returns the calls of an array, a Set or a generator. */
function listCalls<Result>(calls: Iterable<Call<Result>>): readonly Call<Result>[] {
  if (typeof calls?.[Symbol.iterator] !== "function") {
    throw is.invalidOption("calls", calls, is.calls.want);
  }
  return Array.isArray(calls) ? calls : [...calls];
}

/** Other queues take the options of a task as the second argument of a submit. */
function submitBounds(options: RequestOptions | undefined): RequestOptions {
  for (const [name, value] of is.isObject(options) ? Object.entries(options) : []) {
    const meant = name in REQUEST ? name : is.meantBy(name, Object.keys(OPTIONS));
    if (meant && !(meant in REQUEST) && value !== undefined) {
      throw new TypeError(`submit(): "${name}" is an option of the task, and not of the request: want task.using({ ${meant}: … }).submit(input)`);
    }
  }
  return bounds("submit()", is.isObject(options) ? is.defined(options) : options);
}

/** Runs a submit of several tasks under a span. `send` gets the fields that make a task a part of its trace. */
async function traced<T>(calls: readonly unknown[], send: (trace: Json | undefined) => Promise<T>): Promise<T> {
  const span = shared.tracing?.submit({ "taskraft.tasks": calls.length });
  try {
    return await send(span?.fields);
  } catch (e) {
    span?.fail(e);
    throw e;
  } finally {
    span?.end();
  }
}

function specsOf(calls: readonly Call<unknown>[], trace: Json | undefined): Json[] {
  return calls.map((call) => (trace ? { ...trace, ...call.spec() } : call.spec()));
}

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    /** The client that tasks use. */
    client?: Client | undefined;
  }
}

/** Returns the client that tasks use: that of connect, or one from the environment. */
export function client(): Client {
  return (shared.client ??= new Client());
}

/** Gives a task what its handler waits for, or will wait for: see Client.signal. */
export function signal(
  task: number | ByKey,
  name: string,
  value?: unknown,
  options?: SendSignalOptions & WithDefinition,
): Promise<void> {
  return client().signal(task, name, value, options);
}

/** Sets where tasks are submitted from now on, by every copy of this package, instead of what the environment says. */
export function connect(settings: Settings | ClustersFile): Client {
  return (shared.client = new Client(settings));
}
