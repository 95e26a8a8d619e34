/** Functions as tasks. */

import { client } from "../client/client.js";
import { hintAtMethods } from "../core/bullmq.js";
import { oneOf, rule, type Shape } from "../core/checks.js";
import { toSeconds } from "../core/durations.js";
import { now } from "../core/pause.js";
import { MATCHERS, type RetryRules } from "../core/retry-rules.js";
import { check, type StandardSchema } from "../core/schema.js";
import { shared } from "../core/shared.js";
import type { Sent } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { defineKeys } from "../sealed/registry.js";
import { Call, checkTaskOptions, KEYS, mergeOptions, type Options, OPTIONS, SCHEMA, type StoredOptions } from "../tasks/call.js";
import type { AskOptions } from "../tasks/recipient.js";
import type { SendSignalOptions, Submitted } from "../tasks/submitted.js";
import type { RequestOptions } from "../transport/timeouts.js";
import type { Attempt } from "./attempt.js";
import { KIND_LIMITS, type KindLimits } from "./kind-limits.js";

/** What runs a task. Its second argument tells about this execution, and takes progress and output. */
export type Handler<Value, Result> = (value: Value, attempt: Attempt) => Result | Promise<Result>;

/** Tasks without input are submitted without an argument. */
export type Given<Input> = undefined extends Input ? [input?: Input] : [input: Input];

/** The input, and what bounds the call. */
export type GivenWithOptions<Input> = undefined extends Input
  ? [input?: Input, options?: RequestOptions]
  : [input: Input, options?: RequestOptions];

/** How the tasks of a kind are handled, as opposed to the options that the masters get. */
export interface HandlingOptions extends KindLimits, RetryRules {
  /**
   * Runs the handler in a worker thread or a child process, which a timeout or a cancellation terminates. Use it for
   * CPU-intensive handlers. Requires `module`. Default: the handler runs on the worker's event loop.
   */
  isolate?: "thread" | "process" | undefined;
  /** The module that defines this task, which the thread or process imports: `import.meta.url` or `__filename`. */
  module?: string | URL | undefined;
  /** Encrypts payloads, results, steps and signals end to end. */
  keys?: Keys | undefined;
}

/** A kind of task with its handler, for those who submit it and for workers. */
export class Task<Input, Result> {
  /** @internal */
  handling: HandlingOptions = {};
  /** @internal The options that come from `using`. */
  chosen: Options = {};
  readonly options: StoredOptions;

  constructor(
    readonly kind: string,
    options: Options,
    readonly handler: Handler<any, Result>,
    readonly schema?: StandardSchema<unknown, unknown>,
  ) {
    if (!kind || typeof kind !== "string") {
      throw new TypeError("a task needs a kind, which is a string");
    }
    this.options = options as StoredOptions;
  }

  /**
   * Returns the same task with other options, as in `send.using({ delay: "1m" }).submit(…)`. An undefined option changes
   * nothing. Labels, resources, dependencies and callbacks are added to those of the task, and an undefined key removes one.
   */
  using(options: Options): Task<Input, Result> {
    checkTaskOptions(`${this.kind}.using()`, options);
    const changed = new Task<Input, Result>(this.kind, mergeOptions(this.options, options), this.handler, this.schema);
    changed.handling = this.handling;
    changed.chosen = mergeOptions(this.chosen, options);
    return changed;
  }

  /** Returns what submit would submit, for a batch, a schedule or a follow-up. */
  call(...[input]: Given<Input>): Call<Sent<Result>> {
    const made = new Call<Sent<Result>>(this.kind, input, this.options, !this.schema);
    made.task = this;
    made.chosen = this.chosen;
    made.keys = this.handling.keys;
    return made;
  }

  /**
   * Submits the task. When it returns, the task will not be lost. The second argument bounds this call: the options
   * of the task go to `using`.
   */
  submit(...[input, options]: GivenWithOptions<Input>): Promise<Submitted<Sent<Result>>> {
    return client().submit(this.call(...([input] as Given<Input>)), options);
  }

  /** Submits the task, and returns what its handler returned, on whichever worker. A timeout covers both. */
  async run(...given: GivenWithOptions<Input>): Promise<Sent<Result>> {
    const began = now();
    const submitted = await this.submit(...given);
    const { timeout, signal } = given[1] ?? {};
    return submitted.result({ timeout: Math.round(1000 * (toSeconds(timeout ?? Infinity) - (now() - began))) / 1000, signal });
  }

  /** Signals the task of a unique key, or starts it with the signal: `chat.using({ uniqueKey }).signalWithStart(input, "message", text)`. */
  signalWithStart(input: Input, name: string, value?: unknown, options?: SendSignalOptions): Promise<Submitted<Sent<Result>>> {
    return client().signalWithStart(this.call(...([input] as Given<Input>)), name, value, options);
  }

  /** Asks the task of a unique key, or starts it with the request, and returns the answer: see `signalWithStart` and Submitted.ask. */
  askWithStart<Answer = unknown>(input: Input, name: string, value?: unknown, options?: AskOptions): Promise<Answer> {
    return client().askWithStart(this.call(...([input] as Given<Input>)), name, value, options);
  }

  /** Returns what the handler gets for a payload. TypeError if it does not fit the schema. */
  async read(payload: unknown): Promise<unknown> {
    return this.schema ? check(this.schema, payload) : payload;
  }
}

hintAtMethods(Task, {
  add: "task.using(options).submit(input)",
  addBulk: "client().submitMany(inputs.map((input) => task.call(input)))",
  getJob: "client().task(id) or client().find(uniqueKey)",
  getJobCounts: "client().queues.get(name)",
  isPaused: "(await client().queues.get(name)).paused",
  pause: "client().queues.pause(name)",
  resume: "client().queues.resume(name)",
  drain: "client().queues.purge(name)",
  obliterate: "client().queues.purge(name, { running: true })",
  upsertJobScheduler: "client().schedule(name, cron, task.call(input))",
});

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    /** Set in a thread or process that runs isolated handlers. */
    isolate?: {
      /** The tasks that have been defined, by kind. */
      tasks: Map<string, Task<any, unknown>>;
      /** Reports that the module has defined all of its tasks. */
      loaded(): void;
    };
  }
}

/** Options of a kind, and the schema that its input has to fit. */
export type TaskOptions<Input, Value> = Options & HandlingOptions & { input: StandardSchema<Input, Value> };

type AnyOptions = Options & HandlingOptions & { input?: StandardSchema | undefined };

const ISOLATE = oneOf("thread", "process");
const MODULE = rule("import.meta.url or __filename", (value) => (typeof value === "string" && value !== "") || !!value?.href);
const TASK: Shape<AnyOptions> = {
  ...OPTIONS,
  ...KIND_LIMITS,
  input: SCHEMA,
  isolate: ISOLATE,
  module: MODULE,
  keys: KEYS,
  retryOn: MATCHERS,
  noRetryOn: MATCHERS,
};

/**
 * Makes a function a task.
 *
 * `input` is a schema of zod, valibot or whatever else is a Standard Schema. It is checked at the submit and again
 * before the handler runs. Without one the handler gets what was submitted, unchecked.
 */
export function task<Input, Value, Result>(
  kind: string,
  options: TaskOptions<Input, Value>,
  handler: Handler<Value, Result>,
): Task<Input, Result>;
export function task<Input, Result>(
  kind: string,
  options: Options & HandlingOptions & { input?: undefined },
  handler: Handler<Input, Result>,
): Task<Input, Result>;
export function task<Input, Result>(kind: string, handler: Handler<Input, Result>): Task<Input, Result>;
export function task(
  kind: string,
  second: AnyOptions | Handler<unknown, unknown>,
  third?: Handler<unknown, unknown>,
): Task<unknown, unknown> {
  if (typeof second === "function") {
    if (third !== undefined) {
      throw new TypeError(`task("${kind}"): the options come after the handler: want task(kind, options, handler)`);
    }
    return task(kind, {}, second);
  }
  checkTaskOptions(`task("${kind}")`, second, TASK);
  const { input, isolate, module, keys, retryOn, noRetryOn, maxRunning, rate, burst, ...options } = second;
  if (isolate !== undefined && !(ISOLATE.accepts(isolate) && MODULE.accepts(module))) {
    throw new TypeError(`task("${kind}"): isolate is ${ISOLATE.want}, and requires the option module: ${MODULE.want}`);
  }
  if (keys === null) {
    throw new TypeError(`task("${kind}"): keys: want ${KEYS.want}`);
  }
  if (burst && !rate) {
    throw new TypeError(`task("${kind}"): burst requires the option rate`);
  }
  const made = new Task(kind, options, third!, input ?? undefined);
  made.handling = { isolate, module, keys, retryOn, noRetryOn, maxRunning, rate, burst };
  if (keys) {
    defineKeys({ kind, queue: options.queue }, keys);
  }
  if (isolate) {
    shared.isolate?.tasks.set(kind, made);
  }
  return made;
}
