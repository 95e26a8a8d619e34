/** Calling a handler, on whichever thread or process it runs. */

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

/** After so many steps without a combinator, a handler's steps no longer pay for the hooks that follow races. */
const PROBED_STEPS = 1000;

/** By handler: for how many more steps the hooks are turned on. A handler that has combined a step keeps them. */
const probesLeft = new WeakMap<object, number>();
const handlersWithWaits = new WeakSet<object>();

/** Calls the handler, and returns its value. It throws Parked if the task waits without it: the handler then never continues. */
export function execute(task: AnyTask, input: unknown, attempt: Attempt): Promise<unknown> {
  return new Promise((resolve, reject) => new Execution(attempt, resolve, reject).start(task, input));
}

/** @internal One run of a handler. It lasts for several attempts if the handler is kept alive. */
export class Execution {
  /** Whether its outcome is decided. */
  settled = false;
  /** Set if all of the handler's I/O is watched. */
  io: IoWatch | undefined;
  #sagaIo: IoWatch | undefined;
  #unhook: (() => void) | undefined;
  #handler!: object;

  constructor(
    readonly attempt: Attempt,
    readonly resolve: Settle,
    readonly reject: Settle,
  ) {}

  /** Watches the functions of the handler's sagas. */
  get sagaIo(): IoWatch {
    this.#sagaIo ??= this.io ?? this.#watch();
    return this.#sagaIo;
  }

  start(task: AnyTask, input: unknown): void {
    const { attempt } = this;
    if (attempt.abandoned) {
      attempt.checkUninterrupted(); // middleware has held it up, and its task may run elsewhere
    }
    const handle = async (): Promise<unknown> => {
      forgetAll(); // earlier promises are not the handler's
      return await task.handler(input, attempt); // a plain return would subscribe too late, so the handler would seem to float
    };
    const call = (): Promise<unknown> => asRunningTask(attempt, attempt.host.level ?? 0, handle);
    attempt.running = this;
    this.#handler = task.handler;
    if (handlersWithWaits.has(task.handler)) {
      this.expectWaits(); // now the hooks also see the branch that calls the first wait
    }
    if (attempt.host.watchesIo(attempt)) {
      this.io = this.#watch();
    }
    insideHandler(() => this.io?.watch(call) ?? call()).then(
      (value) => this.#conclude(true, value),
      (error) => this.#conclude(false, error),
    );
  }

  /** Begins to follow the races between waits. That slows down promises, so plain tasks do without it. */
  expectWaits(): void {
    this.#unhook ??= useHooks();
    handlersWithWaits.add(this.#handler);
  }

  /** Begins to follow races only if the step that is being called goes into one or floats, so that a sequence of steps stays fast. */
  expectStep(): void {
    if (this.#unhook) {
      return;
    }
    const left = probesLeft.get(this.#handler) ?? PROBED_STEPS;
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
    const watch = new IoWatch(() => this.attempt.workflow?.replay.review());
    if (this.attempt.running !== this) {
      watch.close();
    }
    return watch;
  }

  /** Ends the run without its handler. `failure` has the fields of the report. */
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

  /** Ends a compensating run that has nothing left to undo. Middleware gets the error of a cancelled attempt. */
  endCompensated(): void {
    this.attempt.compensated = true;
    this.fail(new Stopped("cancelled"));
  }

  /** Stops following the handler. It returns false if that has happened before. */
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
    } else if (returned && flow.replay.owes) {
      flow.finishRejections().then(again, (error) => this.#conclude(false, error));
    } else if (returned && flow.sagas.hasOpen && !flow.sagas.failure && !this.settled) {
      flow.closeSagas().then(again, (error) => this.#conclude(false, error));
    } else if (!returned && flow.sagas.hasAbandoned && isFinal(outcome) && !this.settled) {
      flow.sagas.interruptAbandoned();
      again();
    } else {
      const forgotten = returned && !this.settled ? flow.checkOpenCalls("returned") : undefined;
      const failure = returned ? (flow.sagas.finalFailure ?? (forgotten && { error: forgotten })) : (flow.sagas.failure ?? { error: outcome });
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
    const replay = this.attempt.workflow?.replay;
    replay?.suspender.clear();
    replay?.signals.clear();
    this.settled = true;
    (returned ? this.resolve : this.reject)(outcome);
  }
}

/**
 * Returns what the handler gets: a promise only if the schema is asynchronous. A payload that does not fit will not
 * do so the next time, but a schema that throws, or a key that is missing, may do better.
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
