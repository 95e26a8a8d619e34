/**
 * This module decides whether a handler may start a new operation: a step, a wait or a reply that is not in its
 * history. An operation is not admitted if a replay could not reach it in the same way, or if a saga has to compensate
 * first.
 */

import { Permanent, Stopped } from "../core/errors.js";
import type { Cancellation } from "./cancellation.js";
import { runningBlock, runningStep } from "./context.js";
import type { Replay } from "./replay.js";
import type { Block } from "./saga-block.js";
import type { Session } from "./session.js";
import { TIMES } from "./times.js";
import type { Sagas } from "./unfinished-sagas.js";
import { explainUnrecorded, UnrecordedErrors } from "./unrecorded-errors.js";
import { type Durable, never } from "./wait.js";

/** @internal Applies the admission rules to one run of a handler. */
export class Admission {
  readonly unrecorded: UnrecordedErrors;
  /** The steps and child calls that have lost their last race to a timer or other I/O, each with its description. */
  readonly #lostToIo = new Map<Durable<unknown>, string>();

  constructor(
    readonly session: Session,
    readonly replay: Replay,
    readonly sagas: Sagas,
    readonly cancellation: Cancellation,
  ) {
    this.unrecorded = new UnrecordedErrors(sagas);
  }

  /** Whether `admit` would resolve immediately. This is the usual case, and lets callers skip `admit`. */
  get isOpen(): boolean {
    const { sagas } = this;
    return this.unrecorded.isEmpty && this.#lostToIo.size === 0 && !sagas.failure
      && !sagas.hasAbandoned && !this.isEnding && !this.#isCancelledInSaga;
  }

  /** Whether the run is ending, so that its only remaining work is to compensate its sagas. */
  get isEnding(): boolean {
    return this.sagas.closing || this.session.history.cancelledAt !== undefined;
  }

  /** Whether the task was cancelled during a saga. Another attempt will then follow, only to undo the saga's work. */
  get #isCancelledInSaga(): boolean {
    const { attempt, history } = this.session;
    return attempt.stopReason === "cancelled" && (history.inSaga === true || history.hasSagaWait);
  }

  /**
   * Tracks whether a step or a child call loses a race to a timer or other I/O. Such a loser is still recorded later,
   * so in a replay it would win the race.
   */
  watchRaces(promise: Durable<unknown>, isUnfinished: () => boolean, describe: () => string): void {
    // V8 allocates a function in the old generation if its literal is assigned to a property. Such a function would keep
    // the whole run alive until the next full garbage collection, so this function gets a name first.
    const raceEnded = (isReplayable: boolean): void => {
      promise.lostAt = this.session.history.deliveredPosition;
      if (isReplayable) {
        this.#lostToIo.delete(promise);
      } else if (isUnfinished() && !this.session.attempt.stopReason) {
        this.#lostToIo.set(promise, describe());
      }
    };
    promise.raceEnded = raceEnded;
  }

  /**
   * Resolves when the handler may start a new operation. If a rule forbids the operation, the attempt fails. If the run
   * is ending, the promise stays pending, except for a step that has to run again before its saga compensates. Throws
   * `Stopped` if the task has just been cancelled inside a saga.
   *
   * `next` describes the operation in error messages. If the operation is a step, `step` is its name, because the
   * handler is allowed to call a failed step again.
   */
  async admit(next: string, promise?: Durable<unknown>, step?: string): Promise<void> {
    const block = promise ? promise.block : runningBlock();
    while (this.#appliesTo(block)) {
      if (this.isEnding) {
        return this.cancellation.isRepeat(promise) && !this.sagas.closing ? undefined : this.#holdForever();
      }
      if (this.#isCancelledInSaga) {
        throw new Stopped("cancelled");
      }
      if (step === undefined || !this.unrecorded.has(step)) {
        await this.#failIfBlocked(next, block);
      }
      if (!this.sagas.hasAbandoned && !this.isEnding) {
        return;
      }
      await this.#awaitAbandonedSagas(next, block);
    }
  }

  /**
   * Reports whether the calling code has to skip publishing a value or sending a reply, because its saga is going to
   * compensate. The call is skipped instead of blocked, so that the code after the call still runs. That code may add a
   * compensation, or reach a step that an earlier attempt left unfinished.
   *
   * `isNew` is true if no earlier run has got past this call.
   */
  skipsMessage(isNew: boolean): boolean {
    const block = runningBlock();
    if (!this.#appliesTo(block)) {
      return block?.closed === true;
    }
    if (this.session.history.cancelledAt !== undefined) {
      block?.outwards.forEach((open) => (open.outlastsCancellation ||= isNew));
      this.cancellation.reach(); // the branch may never reach a step or a wait that would report this
    }
    return this.isEnding;
  }

  /**
   * Reports whether the calling code has to pass the checks of `admit`. Middleware and code inside a step are exempt.
   * So is a saga that has to compensate, because such a saga starts no new operations anyway.
   */
  #appliesTo(block: Block | undefined): boolean {
    return !runningStep() && this.session.attempt.running !== undefined && !block?.closed;
  }

  #holdForever(): Promise<never> {
    if (this.session.history.cancelledAt !== undefined) {
      this.cancellation.reach();
    }
    return never();
  }

  /**
   * Undoes the sagas that have lost a race, and waits until they have finished.
   *
   * A caller inside such a saga does not start the undoing, and only waits for the sagas' state to change. The race may
   * have ended with a retryable error, and the task is then retried instead.
   */
  async #awaitAbandonedSagas(next: string, block: Block | undefined): Promise<void> {
    const { replay, sagas } = this;
    // During this wait, the handler may await the saga again, or finish.
    await replay.until(({ gap }) => !gap || replay.passesGaps());
    if (!this.#appliesTo(block) || this.isEnding) {
      return;
    }
    if (sagas.isInAbandoned(block)) {
      await sagas.changed();
    } else if (this.#blockingError(next) === undefined) {
      sagas.interruptAbandoned();
      await sagas.finished();
    } else {
      await this.#failIfBlocked(next, block);
    }
  }

  /**
   * Resolves if no error blocks the new operation. Otherwise the attempt fails once its running steps have finished.
   */
  async #failIfBlocked(next: string, block: Block | undefined): Promise<void> {
    const { attempt } = this.session;
    const mayPass = (): boolean => !attempt.running || block?.closed === true || this.#blockingError(next) === undefined;
    while (!mayPass()) {
      // The attempt does not fail yet, for two reasons. An error may be about to end the handler anyway, and a retry
      // must not repeat the steps that are still running.
      await this.replay.until(({ gap, quiet }) => mayPass() || this.sagas.compensating || this.#mayFailNow(gap !== undefined, quiet));
      if (this.sagas.compensating) {
        await this.sagas.finished();
      } else if (!mayPass()) {
        this.session.fail(this.#blockingError(next)!.error);
        return never();
      }
    }
  }

  /**
   * Reports whether an attempt that has to fail may do so now. The attempt first waits for its running steps and
   * recorded results. That wait is limited if a step has lost a race to a timer, because such a step may hang.
   */
  #mayFailNow(hasGap: boolean, quiet: boolean): boolean {
    if (quiet) {
      return !hasGap || this.replay.passesGaps();
    }
    return this.#lostToIo.size > 0 && this.replay.stalled(TIMES.stall);
  }

  /** Returns the error with which the attempt has to fail instead of starting `next`, or undefined if there is none. */
  #blockingError(next: string): { error: unknown } | undefined {
    if (this.sagas.failure) {
      return this.sagas.failure;
    }
    for (const [promise, loser] of this.#lostToIo) {
      if (!promise.awaited && !promise.block?.closed) {
        return { error: lostToIoError(loser, next) };
      }
      this.#lostToIo.delete(promise);
    }
    // A cancelled task is not replayed, so its handler may run cleanup steps after an unrecorded error.
    const failure = this.session.attempt.stopReason === "cancelled" ? undefined : this.unrecorded.blocking();
    return failure && { error: explainUnrecorded(failure, next) };
  }
}

function lostToIoError(loser: string, next: string): Permanent {
  const problem = `${loser} has lost a race to a timer or other I/O that is not recorded. It would win that race in a replay, so the handler cannot continue with ${next}.`;
  return new Permanent(`${problem} Give a step a policy with a timeout, race a child task against sleep(), and put other I/O into a step.`);
}
