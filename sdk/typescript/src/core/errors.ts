/** What can go wrong, for those who submit tasks and for those who handle them. */

import { HOLD, readRetryDelay, type RetryDelay } from "./retry-delay.js";
import type { Json } from "./values.js";

// Registered symbols, so that all copies of this package in a process recognise each other's errors.
const NAME = Symbol.for("taskraft.error.name");
const mark = (name: string): symbol => Symbol.for(`taskraft.error.${name}`);

/** The base of all errors that calls of this package throw. */
export class TaskraftError extends Error {
  constructor(message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.name = Object.hasOwn(new.target, NAME) ? (new.target as any)[NAME] : new.target.name;
  }

  /** @internal Makes `instanceof` work across copies. A user's subclass has no mark, and gets the usual test. */
  static override [Symbol.hasInstance](value: any): boolean {
    const marked = Object.hasOwn(this, NAME) && value?.[mark((this as any)[NAME])] === true;
    return marked || Function.prototype[Symbol.hasInstance].call(this, value);
  }
}

/**
 * The masters did not carry a call out, and would not if it came again.
 *
 * `reason` is one of the stable words of the API, such as "QUEUE_FULL"; `fields` has what is wrong
 * with which field, and `metadata` what the reason documents. `reason` is empty if the address is wrong, or if a
 * proxy refuses this request while it passes others.
 */
export class Refused extends TaskraftError {
  readonly reason: string;
  readonly detail: string;
  readonly fields: Record<string, string>;
  readonly metadata: Record<string, string>;

  constructor(
    readonly status: number,
    problem: Json,
  ) {
    const detail: string = problem.detail || problem.title || `HTTP status ${status}`;
    const isUnknownKey = problem.reason === "MALFORMED_REQUEST" && detail.includes("unknown key");
    const hint = isUnknownKey ? "; if the masters are older than this SDK, upgrade them and run taskraft cluster finalize" : "";
    super(problem.reason ? `${detail} (${problem.reason})${hint}` : detail);
    this.detail = detail;
    this.reason = problem.reason ?? "";
    const fields: { field?: string; description?: string }[] = problem.fields ?? [];
    this.fields = Object.fromEntries(fields.map((f) => [f.field ?? "", f.description ?? ""]));
    this.metadata = problem.metadata ?? {};
  }
}

/** A task's handler has rejected a request. */
export class RequestRejected extends Refused {
  /** The id of the task. */
  readonly id = Number(this.metadata.id);
  /** The handler's reason. */
  readonly error = this.metadata.error ?? "";
}

/** A request will get no answer, as when its task has finished. `id` and `state` are the task's. */
export class NoAnswer extends Refused {
  readonly id = Number(this.metadata.id);
  readonly state = this.metadata.state ?? "";
}

/** A task has published no value under a name. `id` and `state` are the task's. */
export class NoValue extends TaskraftError {
  constructor(
    readonly id: number,
    name: string,
    readonly state: string,
  ) {
    super(`task ${id} is ${state}, and has published no value "${name}"`);
  }
}

/** The history of a replay test is not a task's full record, or does not belong to the definition. */
export class CannotReplay extends TaskraftError {}

/**
 * No master carried the call out in time. The message has each address with the reason.
 *
 * `maybe` tells whether a master may have carried it out all the same.
 */
export class NoMaster extends TaskraftError {
  constructor(
    message: string,
    readonly maybe = false,
  ) {
    super(message);
  }
}

/** The server is no master of the cluster that the token or the CA is of. */
export class NotTrusted extends TaskraftError {}

/** A part of an attempt's output is missing, or may be missing. */
export class OutputIncomplete extends TaskraftError {}

/** The input of a task does not fit its schema, so nothing was submitted. */
export class InvalidInput extends TaskraftError {
  constructor(
    readonly kind: string,
    /** What is wrong where. A path is such as "items.0.price", and empty for the input as a whole. */
    readonly issues: readonly { path: string; message: string }[],
  ) {
    super(`invalid input for ${kind}: ${issues.map(({ path, message }) => (path ? `${path}: ${message}` : message)).join("; ")}`);
  }
}

/** A payload or a result cannot be decrypted with the given keys. */
export class CannotDecrypt extends TaskraftError {
  constructor(
    readonly reason: "not_encrypted" | "unknown_key" | "damaged",
    message: string,
    options?: { cause?: unknown },
  ) {
    super(message, options);
  }
}

/** A task ended without success. `record` is all that the masters know of it. */
export class TaskFailed extends TaskraftError {
  readonly id: number;
  readonly error: string;
  readonly reason: string;

  constructor(readonly record: Json) {
    const why = causeOf(record);
    super(`task ${record.id} is ${record.state}` + (why ? `: ${why}` : ""));
    this.id = Number(record.id);
    this.error = record.error ?? "";
    this.reason = record.reason ?? "";
  }

  /** The error's first line, without its causes and the worker's stack trace, or the reason of a cancellation. */
  get summary(): string {
    return causeOf(this.record).split("\n", 1)[0]!;
  }
}

/** Returns why a task has ended without success. */
function causeOf(record: Json): string {
  return (record.state === "CANCELLED" && record.reason) || record.error || record.reason || "";
}

/** The task failed for good. */
export class TaskDead extends TaskFailed {}

/** The task was cancelled. */
export class TaskCancelled extends TaskFailed {}

/** The task has not ended within the time that the caller gave. It goes on. */
export class NotYet extends TaskraftError {}

/** A request has got no answer in time, and stays with its task. Repeat it with `requestId` to wait longer. */
export class AskTimeout extends NotYet {
  constructor(
    message: string,
    /** The id of the task; 0 if the request named a unique key, and no master has responded. */
    readonly id: number,
    readonly requestId: string,
  ) {
    super(message);
  }
}

/** Throw it in a handler, and the task is DEAD: to try again would not help. */
export class Permanent extends TaskraftError {}

/** Throw it in a handler, and the task has failed, and runs again after the delay. Without a readable delay, its backoff applies. */
export class RetryAfter extends TaskraftError {
  /** NaN if the delay is missing or unreadable. */
  readonly seconds: number;

  constructor(delay: RetryDelay, why?: string, options?: { cause?: unknown }) {
    const seconds = readRetryDelay(delay);
    super(why ?? (Number.isNaN(seconds) ? "again after the backoff" : `again after ${seconds} s`), options);
    this.seconds = seconds;
  }
}

/** The options of a Snooze. */
export interface SnoozeOptions {
  /**
   * No other task of the queue, or of the task's concurrency key, starts during the delay, and for an hour at most. That
   * is for a provider that has responded with 429.
   */
  hold?: "queue" | "key" | undefined;
  cause?: unknown;
}

/** Throw it in a handler to run the task again after the delay, at no attempt's cost. Without a readable delay, it waits 10 s. */
export class Snooze extends TaskraftError {
  /** NaN if the delay is missing or unreadable. */
  readonly seconds: number;
  /** @internal */
  readonly [HOLD]: SnoozeOptions["hold"];

  constructor(delay: RetryDelay, options?: SnoozeOptions);
  constructor(delay: RetryDelay, why?: string, options?: SnoozeOptions);
  constructor(delay: RetryDelay, second?: string | SnoozeOptions, third?: SnoozeOptions) {
    const seconds = readRetryDelay(delay);
    const [why, options] = isSnoozeOptions(second) ? [undefined, second] : [second, third];
    super(why ?? (Number.isNaN(seconds) ? "snoozed without a readable delay" : `not before ${seconds} s have passed`), options);
    const unknown = Object.keys(options ?? {}).find((name) => name !== "hold" && name !== "cause");
    if (unknown !== undefined) {
      throw new TypeError(`Snooze: unknown option "${unknown}": want hold or cause`);
    }
    if (![undefined, "queue", "key"].includes(options?.hold)) {
      throw new TypeError(`hold: got ${JSON.stringify(options?.hold)}, want "queue" or "key"`);
    }
    this.seconds = seconds;
    this[HOLD] = options?.hold;
  }
}

/** JavaScript may pass an Error as the text of a Snooze, which is no object of options. */
function isSnoozeOptions(value: unknown): value is SnoozeOptions {
  return typeof value === "object" && value !== null && !("message" in value);
}

/**
 * Throw it in a handler when this worker lacks what others may have, such as a device.
 *
 * Another worker gets the task, at no attempt's cost, and this one no more of that kind.
 */
export class CannotRun extends TaskraftError {}

/**
 * Throw it in a handler when this machine is short of memory, disk or the like.
 *
 * Another worker gets the task, at no attempt's cost, and this one pauses for a while.
 */
export class Unwell extends TaskraftError {}

/** A step has failed permanently. It has only the text of the last error, so that a replay gets the same. */
export class StepFailed extends Permanent {
  constructor(
    readonly step: string,
    readonly error: string,
    options?: { cause?: unknown },
  ) {
    super(`step "${step}" failed: ${error}`, options);
  }
}

/**
 * What a middleware gets from a handler that is suspended: its task starts again later, at no attempt's cost. The
 * handler itself sees no error, because its waits never settle.
 */
export class Parked extends TaskraftError {
  constructor(readonly step: string) {
    super(`the task waits for "${step}", and its handler starts again later`);
  }
}

/** No signal came while the handler wanted to wait for it. That stays so. */
export class NotInTime extends TaskraftError {}

/** Why a handler has to end. With "lost" the task may run elsewhere; with "draining" the worker ends. */
export type StopReason = "timed_out" | "cancelled" | "lost" | "draining";

/** The reason of a handler's signal, once it has to end. */
export class Stopped extends TaskraftError {
  constructor(readonly why: StopReason) {
    super(`the handler has to end: ${why}`);
  }
}

/** A worker has shut down because a handler was stuck for `exitWhenStuck`. `id` and `kind` are its task's. */
export class HandlerStuck extends TaskraftError {
  constructor(
    readonly id: number,
    readonly kind: string,
    seconds: number,
  ) {
    super(`the handler of task ${id}, kind ${kind}, is stuck: it has not returned ${seconds} s after it was told to stop`);
  }
}

/** Marks classes under names that a minifier does not change. */
function brand(classes: Record<string, { prototype: object }>): void {
  for (const [name, type] of Object.entries(classes)) {
    Object.defineProperty(type, NAME, { value: name });
    Object.defineProperty(type.prototype, mark(name), { value: true });
  }
}

brand({ TaskraftError, Refused, NoMaster, NotTrusted, InvalidInput, CannotDecrypt, NotYet, OutputIncomplete });
brand({ RequestRejected, NoAnswer, NoValue, AskTimeout, CannotReplay });
brand({ TaskFailed, TaskDead, TaskCancelled, HandlerStuck });
brand({ Permanent, StepFailed, RetryAfter, Snooze, CannotRun, Unwell, Parked, NotInTime, Stopped });
