/** A task that is not submitted yet, and its options. Each contains the other, because a callback is an option. */

import { createHash } from "node:crypto";

import type { Shape } from "../core/checks.js";
import * as is from "../core/checks.js";
import { asArray, asDuration, asFields, asNumber } from "../core/coerce.js";
import { type Duration, duration, isNegative } from "../core/durations.js";
import { InvalidInput } from "../core/errors.js";
import { type Checked, describeIssues, isPending, type StandardSchema } from "../core/schema.js";
import { checkInline } from "../core/size-limits.js";
import { CONTENT_TYPE, decode, encodeInput, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { keysInQueue } from "../sealed/registry.js";

export { type Duration, duration, seconds } from "../core/durations.js";

/** How much of each: numbers, or sizes such as "64GiB". */
export type Amounts = Readonly<Record<string, number | string>>;

// BEGIN GENERATED from proto/taskraft/v1/task.proto by make generate
/** The options of a task. See docs/reference/task-options.md. */
export interface Options {
  /**
   * The queue's name: 1 to 64 of the characters `a-z 0-9 _ . -`. A queue is FIFO within a priority. Default:
   * `default`.
   */
  queue?: string;
  /** From -100 to 100. Tasks with a higher priority start first. Default: the queue's setting, or 0. */
  priority?: number;
  /**
   * The task does not start until this long after it was submitted. At most 100 years. A negative delay means now.
   * Cannot be combined with `runAt`. Default: none.
   */
  delay?: Duration;
  /**
   * The task does not start before this time. At most 100 years ahead. A time in the past means now. Cannot be
   * combined with `delay`. Default: now.
   */
  runAt?: Date;
  /**
   * The time limit of one attempt, from 1 ms to 30 days. Default: the queue's setting, or 1 hour (5 minutes for a
   * broadcast).
   */
  timeout?: Duration;
  /**
   * How many attempts may fail or time out before the task is DEAD, from 1 to 100. An attempt that is lost with
   * its worker does not count. In a workflow, the count starts again after each step. Default: the queue's setting
   * when each attempt starts, or 3.
   */
  maxAttempts?: number;
  /**
   * Exponential backoff between attempts: the first delay and the longest delay. The delay doubles after each
   * failure, with up to 20 % jitter. Both are from 1 ms to 30 days. Default: the queue's setting when each attempt
   * starts, or 1 second and 10 minutes.
   */
  backoff?: readonly [Duration, Duration];
  /**
   * The task is CANCELLED with the reason `expired` if it has not started this long after it was submitted. That
   * includes its delay, so it must be longer. From 1 ms to 100 years. Default: never.
   */
  expiresIn?: Duration;
  /**
   * An idempotency key, which makes a submit safe to retry: in one queue and kind, the same id with the same
   * content returns the existing task. It also names the task, for as long as its record exists. At most 128
   * bytes. Default: none.
   */
  requestId?: string;
  /**
   * How long the task record is kept after the task has finished, from 1 second to a year. The queue also limits
   * the number and size of records. A dead letter stays for at least its queue's period for dead letters. Default:
   * the queue's setting, or 24 hours (14 days in the dead-letter queue).
   */
  retain?: Duration;
  /** Routing: up to 16 labels that a worker must have to run the task. Default: none. */
  require?: Readonly<Record<string, string | number | boolean>>;
  /**
   * Groups tasks, for example by tenant, for the queue's per-key concurrency limit (`max_running_per_key`), for
   * fair scheduling and for ordered queues. At most 128 bytes. A key such as `limit=8:import` carries its own
   * concurrency limit. Default: none.
   */
  concurrencyKey?: string;
  /**
   * Deduplication: at most one unfinished task of a queue and kind holds this key. Submitting another returns the
   * id of the existing task, and a batch that contains one is rejected. At most 128 bytes. Default: none.
   */
  uniqueKey?: string;
  /**
   * When `uniqueKey` is released: `terminal` when the task has finished, `start` as soon as its first attempt
   * starts, or `resolved` when it has succeeded, is cancelled or is deleted, so that a DEAD task keeps the key.
   * Requires `uniqueKey`. Default: `terminal`.
   */
  uniqueUntil?: "terminal" | "start" | "resolved";
  /** Up to 16 labels to search by. A key has at most 64 bytes and a value at most 256. Default: none. */
  labels?: Readonly<Record<string, string | number | boolean>>;
  /**
   * Dependencies, by task id. The task stays SCHEDULED until all of them have succeeded. At most 10,000, together
   * with `afterItems`. Default: none.
   */
  after?: readonly (number | { readonly id: number })[];
  /** Dependencies, by their position in the same call or batch, counted from 0. Default: none. */
  afterItems?: readonly number[];
  /**
   * What happens if a dependency is DEAD or CANCELLED: `cancel` cancels this task with the reason `parent`, and
   * `run` runs it anyway. Default: `cancel`.
   */
  afterPolicy?: string;
  /**
   * Callbacks: tasks that are submitted atomically when this task succeeds. At most 100 tasks and 128 KiB. A
   * callback cannot have a `requestId`, a `uniqueKey`, dependencies or callbacks. Default: none.
   */
  onSuccess?: readonly Call<unknown>[];
  /**
   * Callbacks that are submitted when this task becomes DEAD, with the limits of `onSuccess`. A task submits
   * callbacks only once, even if you retry it later. Default: none.
   */
  onDead?: readonly Call<unknown>[];
  /**
   * Callbacks that are submitted each time that this task finishes, in any state, with the limits of `onSuccess`.
   * Their input tells how the task has ended. Needs feature level 8. Default: none.
   */
  followUp?: readonly Call<unknown>[];
  /**
   * What a submit does if an unfinished task has the same `uniqueKey`. `keep` returns that task. `replace`
   * debounces: a task that has never started gets this payload, options and start time, and a task that has
   * started is succeeded by a new one. Default: `keep`.
   */
  onExisting?: "keep" | "replace";
  /**
   * Limits a debounce: however often the task is replaced, it may start this long after it was first submitted.
   * From 1 ms to 100 years, and at least `delay`. Requires `onExisting` to be `replace`. Default: no limit.
   */
  atLatest?: Duration;
  /**
   * Resource requests: up to 8 named amounts, such as GPUs or bytes of memory, that the task occupies while it
   * runs. It starts on a worker that has this much free. Default: none.
   */
  needs?: Amounts;
  /**
   * The time limit of the whole task, with all its attempts and waits, counted from the submit or a manual retry.
   * When it passes, the task is DEAD with the reason `deadline`. From 1 ms to 100 years. Default: none.
   */
  deadline?: Duration;
  /**
   * Keeps all of the task's output, up to 1 GiB for each attempt. The worker slows the task down instead of
   * dropping bytes, and reports the result only when a majority of the masters has the output. It is not part of
   * the content that `requestId` compares. Default: false.
   */
  completeOutput?: boolean;
}

const TYPES: Record<keyof Options, string> = {
  queue: `string`,
  priority: `number`,
  delay: `Duration`,
  runAt: `Date`,
  timeout: `Duration`,
  maxAttempts: `number`,
  backoff: `readonly [Duration, Duration]`,
  expiresIn: `Duration`,
  requestId: `string`,
  retain: `Duration`,
  require: `Readonly<Record<string, string | number | boolean>>`,
  concurrencyKey: `string`,
  uniqueKey: `string`,
  uniqueUntil: `"terminal" | "start" | "resolved"`,
  labels: `Readonly<Record<string, string | number | boolean>>`,
  after: `readonly (number | { readonly id: number })[]`,
  afterItems: `readonly number[]`,
  afterPolicy: `string`,
  onSuccess: `readonly Call<unknown>[]`,
  onDead: `readonly Call<unknown>[]`,
  followUp: `readonly Call<unknown>[]`,
  onExisting: `"keep" | "replace"`,
  atLatest: `Duration`,
  needs: `Amounts`,
  deadline: `Duration`,
  completeOutput: `boolean`,
};

const DURATIONS = ["delay", "timeout", "expiresIn", "retain", "atLatest", "deadline"] as const;
// END GENERATED

/** Options as a program reads them from a task or a call. */
export interface StoredOptions extends Options {
  /**
   * It can also be "resolved": compare it `as string` to find that. The union cannot grow, because a program that
   * handles each member would no longer compile.
   */
  uniqueUntil?: "terminal" | "start";
}

/** The rule for each type in TYPES. Any other type is a choice of words. */
const RULES: Record<string, is.Rule> = {
  string: is.anyText,
  number: is.anyInteger,
  boolean: is.boolean,
  Duration: is.anyDuration,
  Date: is.anyDate,
  Amounts: is.anyAmounts,
  "readonly [Duration, Duration]": is.converting(
    (value) => (Array.isArray(value) ? value.map(asDuration) : value),
    is.rule(
      "the first and the longest delay in seconds, such as [1, 600]; for a list of delays, throw RetryAfter",
      isBackoff,
    ),
  ),
  "Readonly<Record<string, string | number | boolean>>": is.anyLabels,
  "readonly (number | { readonly id: number })[]": is.converting(
    asArray,
    is.listOf("an array of tasks or their ids", is.rule("", (value) => Number.isInteger(asNumber(value?.id ?? value)))),
  ),
  "readonly number[]": is.converting(asArray, is.listOf("an array of integers", is.integer)),
  "readonly Call<unknown>[]": is.calls,
};

/** @internal */
export const OPTIONS = {
  ...Object.fromEntries(
    Object.entries(TYPES).map(([name, type]) => [name, RULES[type] ?? is.oneOf(...type.replaceAll('"', "").split(" | "))]),
  ),
  queue: is.text, // workers and the clusters file read it without conversion
  afterPolicy: is.text, // the masters read a number as a value of the enum
} as is.Shape<Options>;

/** @internal */
export const KEYS = is.rule("the result of Keys.read(file)", (value) => typeof value?.seal === "function");

/** @internal */
export const SCHEMA = is.rule("a schema of zod, valibot or another Standard Schema library", (value) => !!value?.["~standard"]);

/** @internal The options of a task that hold callbacks. */
export const CALLBACK_OPTIONS = ["onSuccess", "onDead", "followUp"] as const;

/** null would read as "no limit" for these options, which always have one. */
const LARGEST = { timeout: '"30d"', maxAttempts: "100", retain: '"365d"' };

/** @internal Throws a TypeError for an unknown option of a task, or for a value that would be dropped. */
export function checkTaskOptions(where: string, options: Options, shape: Record<string, is.Rule> = OPTIONS): void {
  is.requireOptionsOrNull(where, options, shape);
  for (const [name, largest] of Object.entries(LARGEST)) {
    if (options[name as keyof Options] === null) {
      throw new TypeError(`${where}: ${name}: got null, but there is always a limit: pass up to ${largest}, or omit the option for its default`);
    }
  }
}

/** @internal Returns options with the given ones on top. Labels, resources and lists are joined, so that no default is dropped. */
export function mergeOptions(defaults: Options, given: Options): Options {
  const merged: Json = { ...defaults, ...is.defined(given) };
  for (const name of ["labels", "require", "needs"] as const) {
    if (defaults[name] && given[name]) {
      merged[name] = is.defined({ ...(asFields(defaults[name]) as object), ...(asFields(given[name]) as object) });
    }
  }
  for (const name of ["after", "afterItems", ...CALLBACK_OPTIONS] as const) {
    if (defaults[name] && given[name]) {
      merged[name] = [...new Set([...defaults[name], ...given[name]])];
    }
  }
  return merged;
}

/** How the options are written whose JSON differs from their converted value. A falsy time or list counts as not given. */
const WRITERS: Record<string, (value: any) => unknown> = {
  ...Object.fromEntries(DURATIONS.map((name) => [name, duration])),
  delay: (delay) => (isNegative(delay) ? undefined : duration(delay)), // masters reject a negative delay
  runAt: (time) => (time ? time.toISOString() : undefined),
  backoff: (backoff) => (backoff ? toBackoff(backoff) : undefined),
  labels: (labels) => labels && texts(labels),
  require: (labels) => labels && texts(labels),
  after: (tasks) => tasks && tasks.map((task: number | { id: number }) => String(typeof task === "object" ? task.id : task)),
};

/** @internal Returns options as the API's JSON has them. `specOf` converts a callback. */
export function toSpec(options: Options, specOf: (callback: Call<unknown>) => Json): Json {
  const spec: Json = {};
  for (const name of Object.keys(options) as (keyof Options)[]) {
    const rule: is.Rule | undefined = OPTIONS[name];
    const value = is.convertValue(rule, options[name]);
    if (CALLBACK_OPTIONS.some((callbacks) => callbacks === name)) {
      spec[name] = value ? callbacksOf(name, value).map(specOf) : value;
    } else if (value !== undefined) {
      spec[name] = is.writeOption(name, value, rule?.want ?? "a known option", WRITERS[name]);
    }
  }
  return spec;
}

/** @internal Returns the calls of an option that holds callbacks. Throws a TypeError if it holds anything else. */
export function callbacksOf(name: string, given: unknown): readonly Call<unknown>[] {
  const callbacks = is.convertValue(is.calls, given ?? []);
  if (!is.calls.accepts(callbacks)) {
    throw is.invalidOption(name, given, is.calls.want);
  }
  return callbacks as Call<unknown>[];
}

/** Reports whether `toBackoff` reads all of a value. */
function isBackoff(given: any): boolean {
  if (Array.isArray(given)) {
    return given.length === 2 && given.every(is.duration.accepts);
  }
  if (!is.isObject(given)) {
    return typeof given === "string";
  }
  const isBullMqs = (given.type === "fixed" || given.type === "exponential") && Number.isFinite(given.delay);
  return Object.keys(given).length === 2 && (isBullMqs || [given.base, given.max].every(is.duration.accepts));
}

/** Also reads the forms that no compiler accepts but whose meaning is plain, so that they are not dropped. */
function toBackoff(given: any): Json {
  if (typeof given === "string") {
    return { base: given, max: given };
  }
  if ((given.type === "fixed" || given.type === "exponential") && Number.isFinite(given.delay)) {
    const base = Math.max(given.delay, 1) / 1000; // BullMQ's, in milliseconds
    return { base: duration(base), max: duration(given.type === "fixed" ? base : Math.max(base, 600)) };
  }
  return { base: duration(given[0] ?? given.base), max: duration(given[1] ?? given.max) };
}

function texts(labels: object): Record<string, string> {
  return Object.fromEntries(Object.entries(is.defined(labels)).map(([name, value]) => [name, String(value)]));
}

/** A Task, as far as its calls and their results depend on it. */
export interface Definition<Result> {
  readonly kind: string;
  readonly options: StoredOptions;
  readonly handler: (value: any, attempt: never) => Result | Promise<Result>;
  readonly schema?: StandardSchema<unknown, unknown> | undefined;
  /** @internal */
  readonly handling: { keys?: Keys | undefined };
}

/** A Task, with the one method from which the compiler can infer the type of its input. */
export interface TypedDefinition<Input, Result> extends Definition<Result> {
  signalWithStart(input: Input, name: string): unknown;
}

/** A kind of task with its payload and options, to be submitted alone or with others. */
export class Call<Result> {
  /** What the handler returns; it exists for types alone. */
  declare readonly result?: Result;
  /** @internal The definition that it was made from, if there is one. */
  task: Definition<unknown> | undefined;
  /** @internal */
  keys: Keys | undefined;
  /** @internal The options that the caller chose, if others come from the definition. */
  chosen: Options | undefined;
  readonly kind: string;
  readonly options: StoredOptions;
  readonly #payload: string | undefined;

  constructor(kind: string, value: unknown, options?: Options);
  /** @internal With `exact`, the handler gets the parsed JSON in place of the value. */
  constructor(kind: string, value: unknown, options: Options, exact: boolean);
  constructor(kind: string, value: unknown, options: Options = {}, exact = false) {
    this.kind = kind;
    this.options = options as StoredOptions;
    this.#payload = encodeInput(value, `the input of ${kind}`, exact);
  }

  /** The input as the handler's side reads it from JSON. */
  get input(): unknown {
    return decode(this.#payload);
  }

  /** Returns the task as the API's JSON has it. */
  spec(): Json {
    return this.specWith(this.keys);
  }

  /** @internal Returns a non-zero uint64 for its kind and plaintext input. With keys, only their owners can compute it. */
  digest(keys: Keys | undefined, key?: number): string {
    const hash = keys ? keys.inputHmac(key) : createHash("sha256");
    hash.update(`${this.kind}\0`);
    hash.update(this.#payload ?? "", "base64");
    return String(hash.digest().readBigUInt64BE() || 1n);
  }

  /** @internal Is equal for two inputs that differ only in the order of their elements. 12 and 21 differ. */
  unorderedDigest(): number {
    const words = Buffer.from(this.#payload ?? "", "base64").toString("latin1").split(/[{}[\],:" ]+/);
    return createHash("sha256").update(words.sort().join(" ")).digest().readUInt32BE();
  }

  /** @internal Encrypts with these keys, and the callbacks that have none of their own too. `key` is one's id. `queue` replaces the call's own. */
  specWith(keys: Keys | undefined, key?: number, queue?: string): Json {
    const spec = toSpec(this.options, (callback) => checkInline(keys && !callback.keys ? callback.specWith(keys) : callback.spec(), "a callback"));
    spec.kind = this.kind;
    if (queue !== undefined) {
      spec.queue = queue;
    }
    const plain = { data: this.#payload, type: this.#payload && CONTENT_TYPE, key };
    const { data, type } = keys ? keys.seal("payload", spec, plain) : plain;
    if (data !== undefined) {
      spec.payload = data;
      spec.contentType = type;
    }
    return spec;
  }
}

/** Options of a call by name. */
export type CallOptions = Options & { keys?: Keys | undefined };

const CALL: Shape<CallOptions> = { ...OPTIONS, keys: KEYS };

/**
 * Returns a task of a kind that another program handles, in whatever language. Without the option `keys`, it has the keys of
 * this process's definition with the same kind and queue, if there is one.
 */
export function call<Result = unknown>(kind: string, value?: unknown, options: CallOptions = {}): Call<Result> {
  checkTaskOptions(`call("${kind}")`, options, CALL);
  const { keys, ...rest } = options;
  const made = new Call<Result>(kind, value, rest);
  made.keys = keys ?? keysInQueue({ kind, queue: rest.queue });
  return made;
}

/**
 * @internal Throws InvalidInput if a worker would reject the input of one of these calls or of their callbacks.
 * It returns a promise only if a schema is asynchronous.
 */
export function checkInputs(calls: readonly Call<unknown>[]): Promise<unknown> | undefined {
  const pending: Promise<unknown>[] = [];
  const visit = (one: Call<unknown>): void => {
    if (typeof one?.spec !== "function") {
      throw new TypeError("want a call, such as send.call(input) or call(kind, input)");
    }
    const checked = one.task?.schema?.["~standard"].validate(one.input);
    if (isPending(checked)) {
      const judged = Promise.resolve(checked).then((result) => judge(one, result));
      judged.catch(() => undefined); // a later call may throw before anybody awaits it
      pending.push(judged);
    } else if (checked) {
      judge(one, checked);
    }
    for (const name of CALLBACK_OPTIONS) {
      if (one.options[name] !== undefined) {
        callbacksOf(name, one.options[name]).forEach(visit);
      }
    }
  };
  calls.forEach(visit);
  return pending.length > 0 ? Promise.all(pending) : undefined;
}

function judge({ kind }: Call<unknown>, { issues }: Checked<unknown>): void {
  if (issues) {
    throw new InvalidInput(kind, describeIssues(issues));
  }
}
