/** Runs a handler from its assignment to its report, with tracing, middleware and lifecycle events. */

import { AsyncResource } from "node:async_hooks";

import { Stopped } from "../core/errors.js";
import { SUPERVISION } from "../core/feature.js";
import { now } from "../core/pause.js";
import { isPending } from "../core/schema.js";
import { shared } from "../core/shared.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { type AnyTask, execute, inputOf } from "../handler/execute.js";
import type { Isolates } from "../isolation/isolates.js";
import type { Transfers } from "./blob-transfers.js";
import type { Emitter } from "./events.js";
import type { KeptLimits } from "./kept-limits.js";
import { type Middleware, wrap } from "./middleware.js";
import { compensated, parked, released, type Report, returned, threw } from "./report.js";

/** @internal Runs the attempts of a worker. */
export class Runner {
  /**
   * Without `isolates`, all handlers run on this thread. `limits` is notified when an attempt enters or leaves
   * middleware.
   */
  constructor(
    readonly middleware: readonly Middleware[],
    readonly events: Emitter,
    readonly isolates?: Isolates,
    readonly limits?: KeptLimits,
  ) {}

  /**
   * Runs an attempt, and resolves with its report. It never throws. There is no report if the run ends while its task
   * is suspended.
   *
   * The handler starts synchronously, unless it is isolated, or a schema or a middleware awaits something.
   */
  run(task: AnyTask, attempt: Attempt, worker: string, transfers?: Transfers): Promise<Report | undefined> {
    // The run gets its own async scope, so that AsyncLocalStorage.enterWith does not leak to the caller or the next
    // attempt.
    const run = (): Promise<Report | undefined> => new AsyncResource("TaskraftAttempt").runInAsyncScope(() => this.#run(task, attempt, worker, transfers));
    return task.handling.isolate && this.isolates ? this.#withIsolate(this.isolates, task, attempt, run) : run();
  }

  /**
   * Runs an attempt once its isolate has started. If the start takes too long, the attempt is released, and neither
   * middleware nor listeners see it.
   */
  async #withIsolate(isolates: Isolates, task: AnyTask, attempt: Attempt, run: () => Promise<Report | undefined>): Promise<Report | undefined> {
    try {
      // If no thread or process can be created, the run continues, gets the same error, and reports it.
      if (await isolates.reserve(task, attempt).catch(() => true)) {
        return await run();
      }
      attempt.finish();
      return released(attempt);
    } finally {
      isolates.unreserve(task, attempt);
    }
  }

  async #run(task: AnyTask, attempt: Attempt, worker: string, transfers?: Transfers): Promise<Report | undefined> {
    attempt.began = now();
    const span = shared.tracing?.run(attempt.assignment, spanAttributes(attempt, worker));
    let result: unknown;
    let error: unknown;
    let report: Report;
    this.events.emit("started", { attempt });
    try {
      result = await (span ? span.within(() => this.#handle(task, attempt, span.fields)) : this.#handle(task, attempt));
      attempt.checkUninterrupted();
      report = returned(attempt, result);
    } catch (e) {
      error = e;
      report = threw(attempt, e);
    }
    this.limits?.leaveMiddleware(attempt);
    attempt.finish();
    if (attempt.kept) {
      span?.end();
      return undefined;
    }
    if (attempt.park) {
      // The task is suspended even if a middleware has caught the error that ended the handler.
      report = parked(attempt, attempt.park);
    }
    const seconds = now() - attempt.began;
    if (attempt.compensated) {
      // An attempt that has compensated counts as failed, like any cancelled attempt.
      const cancelled = new Stopped("cancelled");
      span?.fail(cancelled);
      span?.end();
      this.events.emit("failed", { attempt, seconds, error: cancelled, permanent: false, dead: false });
      return compensated(attempt);
    }
    const uploading = transfers?.shrink(attempt, report);
    if (uploading) {
      report = await uploading;
    }
    if (report.body.error && uploading) {
      attempt.park = error = undefined;
    }
    // A late result is still sent, because the masters decide whether it counts. The events assume that they reject it.
    const late = report.to === "completions" ? findLateReason(attempt) : undefined;
    error ??= late;
    if (report.to === "completions" && !late) {
      this.events.emit("completed", { attempt, seconds, result });
    } else if (report.to === "releases" || late?.why === "lost") {
      this.events.emit("released", { attempt, seconds, error });
    } else if (attempt.park || report.body.snooze) {
      this.events.emit("suspended", { attempt, seconds });
    } else {
      error ??= new Error(report.body.error);
      span?.fail(error);
      this.events.failed(attempt, error, report.body.permanent === true, seconds);
    }
    span?.end();
    return report;
  }

  #handle(task: AnyTask, attempt: Attempt, trace?: Json): unknown {
    const isolates = task.handling.isolate && this.isolates;
    // The payload stays encrypted, because an isolate has its own keys.
    const assignment = isolates && { ...attempt.assignment, ...trace };
    const from = (i: number, input: unknown): unknown => {
      if (i < this.middleware.length) {
        this.limits?.enterMiddleware(attempt);
        return wrap(this.middleware[i]!, input, attempt, () => from(i + 1, input));
      }
      this.limits?.leaveMiddleware(attempt);
      return isolates ? isolates.execute(task, attempt, assignment!) : execute(task, input, attempt);
    };
    const input = inputOf(task, attempt);
    return task.schema && isPending(input) ? input.then((checked) => from(0, checked)) : from(0, input);
  }
}

/**
 * Returns the reason why the masters will reject a returned handler's result, or undefined if they will accept it. It
 * also checks the deadline directly, because a blocked event loop delays the stop signal.
 */
function findLateReason({ stopReason, deadline, host }: Attempt): Stopped | undefined {
  if (stopReason === "cancelled" || stopReason === "lost") {
    return new Stopped(stopReason);
  }
  const hasTimedOut = stopReason === "timed_out" || now() >= deadline;
  return hasTimedOut && (host.level ?? 0) < SUPERVISION ? new Stopped("timed_out") : undefined;
}

function spanAttributes({ task, queue, kind, number, fence }: Attempt, worker: string): Json {
  return {
    "taskraft.task": task,
    "taskraft.queue": queue,
    "taskraft.kind": kind,
    "taskraft.attempt": number,
    "taskraft.fence": fence,
    "taskraft.worker": worker,
  };
}
