/**
 * This module calls a handler, on whichever thread or process it runs, and decides the outcome of the run.
 *
 * A run is one call of the handler. A workflow has to detect races between its steps and waits, which needs V8's
 * promise hooks. The hooks slow down every promise, so a run turns them on only if its handler may need them.
 */

import { CannotDecrypt, Parked, Permanent, Stopped } from "../core/errors.js";
import { type Checked, isPending, listIssues } from "../core/schema.js";
import { asRunningTask } from "../core/tracking.js";
import { decodeContent, type Json, WITHHELD } from "../core/values.js";
import { insideHandler } from "../workflow/context.js";
import { isFinal } from "../workflow/failure.js";
import { IoWatch } from "../workflow/io.js";
import { afterRunningCode, forgetAll, useHooks } from "../workflow/promises.js";
import type { Attempt } from "./attempt.js";
import type { Task } from "./task.js";

export type AnyTask = Task<any, unknown>;

type Settle = (outcome: unknown) => void;

/**
 * How many of a handler's steps are checked for use in a combinator such as `Promise.race`. Each check turns on the
 * promise hooks briefly. If no check finds a combinator, later steps run without the hooks, which is faster.
 */
const MAX_PROBED_STEPS = 1000;

/**
 * For each handler, how many more steps are checked for concurrent use, as in `Promise.race`. The number is Infinity
 * once a check has found concurrency.
 */
const probesLeft = new WeakMap<object, number>();
/** The handlers that have needed the promise hooks before. Their later runs turn the hooks on from the start. */
const handlersWithWaits = new WeakSet<object>();

/**
 * Calls the handler, and returns the handler's result. The promise rejects with `Parked` if the task is suspended and
 * the handler does not stay in memory. A later attempt then replays the handler.
 */
export function execute(task: AnyTask, input: unknown, attempt: Attempt): Promise<unknown> {
  return new Promise((resolve, reject) => new Execution(attempt, resolve, reject).start(task, input));
}

/**
 * @internal One run of a handler. A run spans several attempts if the worker keeps the handler in memory during waits.
 */
export class Execution {
  /** Whether the run's outcome is decided. */
  settled = false;
  /** Tracks all I/O of the handler. It is undefined unless the host has asked for that. */
  io: IoWatch | undefined;
  #sagaIo: IoWatch | undefined;
  #unhook: (() => void) | undefined;
  #handler!: object;

  constructor(
    readonly attempt: Attempt,
    readonly resolve: Settle,
    readonly reject: Settle,
  ) {}

  /** The tracker for the I/O in the functions of the handler's sagas. It is created on first use. */
  get sagaIo(): IoWatch {
    this.#sagaIo ??= this.io ?? this.#watch();
    return this.#sagaIo;
  }

  start(task: AnyTask, input: unknown): void {
    const { attempt } = this;
    if (attempt.abandoned) {
      attempt.checkUninterrupted(); // middleware has delayed the handler, and its task may now run elsewhere
    }
    const handle = async (): Promise<unknown> => {
      forgetAll(); // promises that were created earlier do not belong to the handler
      try {
        // The `await` is needed. Without it, the handler's promise would get its subscriber too late, and the handler
        // would look like an async function that nothing awaits.
        return await task.handler(input, attempt);
      } catch (e) {
        throw attempt.applyRetryRules(e);
      }
    };
    const call = (): Promise<unknown> => asRunningTask(attempt, attempt.host.level ?? 0, handle);
    attempt.running = this;
    attempt.retryRules = task.handling;
    this.#handler = task.handler;
    if (handlersWithWaits.has(task.handler)) {
      // Turn the promise hooks on now, so that they see every async function that leads to the handler's first wait.
      this.expectWaits();
    }
    if (attempt.host.watchesIo(attempt)) {
      this.io = this.#watch();
    }
    insideHandler(() => this.io?.watch(call) ?? call()).then(
      (value) => this.#conclude(true, value),
      (error) => this.#conclude(false, error),
    );
  }

  /**
   * Turns on the promise hooks that detect races between waits. The hooks slow down promises, so plain tasks run
   * without them.
   */
  expectWaits(): void {
    this.#unhook ??= useHooks();
    handlersWithWaits.add(this.#handler);
  }

  /**
   * Turns on the promise hooks briefly, to see how the handler uses the step that it is calling. The hooks stay on only
   * if the step is passed to a combinator, or belongs to an async function that nothing awaits. A plain sequence of
   * steps therefore stays fast.
   */
  expectStep(): void {
    if (this.#unhook) {
      return;
    }
    const left = probesLeft.get(this.#handler) ?? MAX_PROBED_STEPS;
    const release = left > 0 ? useHooks() : undefined;
    probesLeft.set(this.#handler, Math.max(left - 1, 0));
    afterRunningCode((hasCombined) => {
      const hasBranches = hasCombined || this.attempt.workflow?.branches.hasFloatingWork === true;
      if (hasBranches && this.attempt.running === this) {
        probesLeft.set(this.#handler, Infinity);
        this.expectWaits();
      }
      release?.();
    });
  }

  #watch(): IoWatch {
    const watch = new IoWatch(() => this.attempt.workflow?.replay.scheduleReview());
    if (this.attempt.running !== this) {
      watch.close();
    }
    return watch;
  }

  /**
   * Ends the run with `Parked`, so that the handler never continues. `failure` has the fields for the attempt's report,
   * which suspends or restarts the task. If a saga has been unable to compensate, the run fails with that saga's error
   * instead.
   */
  suspend(name: string, failure: Json): void {
    const unfinished = this.attempt.workflow?.sagas.failure;
    if (!unfinished && this.attempt.running === this) {
      this.attempt.park = failure;
    }
    this.fail(unfinished ? unfinished.error : new Parked(name));
  }

  /** Ends the run with an error that the handler cannot catch. */
  fail(error: unknown): void {
    if (this.leave()) {
      this.attempt.workflow?.close();
      this.#settle(false, error);
    }
  }

  /**
   * Ends the run of a cancelled task after its last compensation. Middleware gets `Stopped`, as for any cancelled
   * attempt.
   */
  endCompensated(): void {
    this.attempt.compensated = true;
    this.fail(new Stopped("cancelled"));
  }

  /**
   * Detaches the run from its attempt, and turns off its promise hooks. Returns false if the run was already detached.
   */
  leave(): boolean {
    const running = this.attempt.running === this;
    if (running) {
      this.attempt.running = undefined;
    }
    this.io?.close();
    this.#sagaIo?.close();
    this.#unhook?.();
    this.#unhook = undefined;
    return running;
  }

  /**
   * Handles the handler's result or error. A workflow may have work to finish first: resuming its suspended task,
   * repeating an earlier run's rejections of requests, or undoing its sagas. This method then runs again afterwards.
   */
  #conclude(returned: boolean, outcome: unknown): void {
    const { attempt } = this;
    const flow = attempt.assignment.steps?.length > 0 ? attempt.flow : attempt.workflow;
    const again = (): void => this.#conclude(returned, outcome);
    const floating = returned && !this.settled ? flow?.checkFloatingSteps("returned") : undefined;
    flow?.replay.suspender.noteActivity();
    if (!flow || attempt.finished) {
      this.leave();
      this.#settle(returned, outcome);
    } else if (floating) {
      this.#conclude(false, floating);
    } else if (flow.replay.suspender.suspended) {
      void flow.replay.until(() => true).then(again);
    } else if (flow.session.history.cancelledAt !== undefined) {
      if (returned) {
        flow.cancellation.noteReturn();
      } else {
        flow.cancellation.noteError(outcome);
      }
    } else if (flow.sagas.compensating) {
      void flow.finishSagas().then(again);
    } else if (returned && flow.replay.owesRejection) {
      flow.finishRejections().then(again, (error) => this.#conclude(false, error));
    } else if (returned && flow.sagas.hasOpen && !flow.sagas.failure && !this.settled) {
      flow.closeSagas().then(again, (error) => this.#conclude(false, error));
    } else if (!returned && flow.sagas.hasAbandoned && isFinal(outcome) && !this.settled) {
      flow.sagas.interruptAbandoned();
      again();
    } else {
      const forgotten = returned && !this.settled ? flow.checkOpenCalls("returned") : undefined;
      const failure = returned
        ? (flow.sagas.finalFailure ?? (forgotten && { error: forgotten }))
        : (flow.sagas.failure ?? { error: outcome });
      this.leave();
      if (failure) {
        void flow.drain().then(() => this.#settle(false, failure.error));
      } else if (!this.settled) {
        if (flow.replay.signals.reportable) {
          flow.reportSignals();
        }
        this.#settle(true, outcome);
      }
    }
  }

  #settle(returned: boolean, outcome: unknown): void {
    const { workflow } = this.attempt;
    workflow?.replay.suspender.clear();
    workflow?.replay.signals.clear();
    this.settled = true;
    if (returned) {
      this.resolve(outcome);
    } else {
      this.reject(workflow ? workflow.sagas.withFailedCompensations(outcome) : outcome);
    }
  }
}

/**
 * Decodes and validates the task's payload, and returns the handler's input. The result is a promise only if the schema
 * is asynchronous.
 *
 * An invalid payload throws `Permanent`, because a retry would get the same payload. A missing decryption key and an
 * error that the schema itself throws are retryable.
 */
export function inputOf(task: AnyTask, attempt: Attempt): unknown {
  const invalid = (why: string): Error => new Permanent(`read the payload of a task of kind ${attempt.kind}: ${why}`);
  let payload: unknown;
  try {
    payload = decodeContent(attempt.open(task.handling.keys));
  } catch (e) {
    throw e instanceof CannotDecrypt && e.reason === "unknown_key" ? e : invalid((e as Error).message);
  }
  if (!task.schema) {
    return payload;
  }
  const judge = (checked: Checked<unknown>): unknown => {
    if (checked.issues) {
      throw invalid(attempt.sealer ? WITHHELD : listIssues(checked.issues));
    }
    return checked.value;
  };
  const checked = task.schema["~standard"].validate(payload);
  return isPending(checked) ? checked.then(judge) : judge(checked);
}
