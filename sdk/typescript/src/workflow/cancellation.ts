/**
 * This module controls a compensating run: the run that undoes the work of a task that was cancelled, or has passed its
 * deadline, inside a saga.
 *
 * The handler is replayed, and the new steps and waits that it requests never settle. When the handler can get no
 * further, its open sagas compensate and the run ends.
 *
 * The exception is a saga step that may have been cut off, which means that an earlier attempt was lost or stopped
 * while running it. Such a step is called a repeat. It runs again like an ordinary step, so that its branch can add a
 * compensation.
 */

import { Permanent, Stopped } from "../core/errors.js";
import { permanentIn } from "../core/intentions.js";
import type { Json } from "../core/values.js";
import { isFinal } from "./failure.js";
import { isMarker, isSignal, NESTED } from "./history.js";
import type { Replay } from "./replay.js";
import { unreachedDisagreement } from "./replay-errors.js";
import type { Session } from "./session.js";
import { TIMES } from "./times.js";
import type { Sagas } from "./unfinished-sagas.js";
import type { Durable } from "./wait.js";

/** @internal Waits until a compensating run has replayed its history, makes the sagas compensate, and ends the run. */
export class Cancellation {
  #hasBegun = false;
  /** Whether a branch has reached the end of the history. */
  #hasReachedEnd = false;
  #hasReturned = false;
  #handlerFailure: { error: unknown } | undefined;
  /** The saga steps that run again, because an earlier attempt may have been lost or stopped while running them. */
  readonly #repeats = new Set<Durable<unknown>>();
  /** The steps in `#repeats` that are waiting for their next try. */
  readonly #backingOff = new Set<Durable<unknown>>();
  /**
   * The retryable error of a step in `#repeats`. The attempt fails with this error, so that the next attempt runs the
   * step again.
   */
  #repeatFailure: { error: unknown } | undefined;

  constructor(
    readonly session: Session,
    readonly replay: Replay,
    readonly sagas: Sagas,
  ) {
    replay.cancellation = this;
  }

  /**
   * Is called before the task would be suspended, so that the compensations can start instead. Returns false if the task
   * may be suspended after all. A signal wait can still be open here, if it skips all signals that the history has for it.
   */
  reachBeforeSuspension(): boolean {
    const isFirst = !this.#hasBegun && !this.#awaitsBackoff;
    this.reach();
    return isFirst;
  }

  /**
   * Adds a step to `#repeats` if an earlier attempt may have been interrupted while running the step. Call this method
   * for every step that is not inside another step.
   */
  noteStep(step: Durable<unknown>): void {
    const { attempt, history } = this.session;
    if (attempt.assignment.cut_off === true && step.block !== undefined
      && history.cancelledAt !== undefined && !history.isPastCancellation) {
      this.#repeats.add(step);
    }
  }

  /** Reports whether an operation is a step that runs again because an earlier attempt may have left it unfinished. */
  isRepeat(operation: Durable<unknown> | undefined): boolean {
    return operation !== undefined && this.#repeats.has(operation);
  }

  /**
   * Handles a step error that is not recorded in the history. If the step is in `#repeats` and the error is retryable,
   * the attempt later fails with the error, so that the next attempt runs the step again.
   */
  noteUnrecordedError(step: Durable<unknown>, error: unknown): void {
    if (this.isRepeat(step) && !permanentIn(error)) {
      this.#repeatFailure ??= { error };
    }
  }

  /**
   * Waits for the delay before a step's next try. If the step is in `#repeats`, the sagas postpone their compensations,
   * and the task is suspended during the delay.
   */
  async awaitBackoff(step: Durable<unknown>, backoff: Promise<unknown>): Promise<void> {
    if (this.isRepeat(step)) {
      this.replay.suspender.mustReplay = true;
      this.#backingOff.add(step);
    }
    await backoff;
    if (this.#backingOff.delete(step)) {
      this.sagas.noteChange();
    }
  }

  get #awaitsBackoff(): boolean {
    return this.#backingOff.values().some((step) => step.awaited && !step.block!.closed);
  }

  /**
   * Records that a branch has requested an operation that is not in the history. Compensation starts once all branches
   * stop.
   */
  reach(): void {
    this.#hasReachedEnd = true;
    this.#begin();
  }

  noteReturn(): void {
    this.#hasReturned = true;
    this.reach();
  }

  /**
   * Records the error that the handler has thrown. The error may be the handler's reaction to a cancelled child task.
   */
  noteError(error: unknown): void {
    this.#hasReachedEnd ||= isFinal(error);
    this.#handlerFailure = { error };
    this.#begin();
  }

  #begin(): void {
    this.sagas.noteChange(); // the handler may have stopped awaiting a step
    if (!this.#hasBegun) {
      this.#hasBegun = true;
      this.#compensate().catch((e: unknown) => this.session.fail(e));
    }
  }

  async #compensate(): Promise<void> {
    const { session, replay, sagas } = this;
    const { attempt, history } = session;
    // The handler may continue after a saga that has failed, and then replay more sagas.
    const isBusy = (): boolean => sagas.compensating || this.#awaitsBackoff;
    do {
      while (isBusy()) {
        await sagas.changed();
      }
      await replay.until(({ gap, quiet }) => isBusy() || (quiet && this.#hasReplayedAll(gap !== undefined)));
    } while (isBusy());
    if (this.#repeatFailure) {
      throw this.#repeatFailure.error;
    }
    if (!this.#hasReachedEnd && history.unreached().length > 0) {
      throw this.#handlerFailure!.error; // the replay has failed before it has found all compensations
    }
    const skipped = history.steps.slice(history.deliveredPosition + 1, history.cancelledAt)
      .find((step) => !isSignal(step) && history.expects(step));
    if (skipped) {
      throw unreachedDisagreement(skipped.name);
    }
    this.#checkUnreportedSaga();
    if (!this.#hasReturned) {
      sagas.confirmAll();
    }
    await sagas.closeAll();
    const { finalFailure } = sagas;
    if (finalFailure) {
      throw finalFailure.error;
    }
    if (attempt.stopReason) {
      throw new Stopped(attempt.stopReason);
    }
    attempt.running?.endCompensated();
  }

  /**
   * Throws if a cancellation has come too late to undo a child task's last saga. It is too late if the saga had
   * completed, and another step or child task had then finished before the cancellation.
   */
  #checkUnreportedSaga(): void {
    const { history: { steps, cancelledAt }, compensations, mayCompensateLate } = this.session;
    const end = this.sagas.unreported?.unreportedAt ?? Infinity;
    const isLate = ({ name, content_type }: Json): boolean => mayCompensateLate && (compensations.has(name) || content_type === NESTED);
    const later = steps.slice(end + 1, cancelledAt)
      .find((step) => (step.kind === "STEP_RUN" || step.kind === "STEP_CALL") && !isMarker(step.name) && !isLate(step));
    if (later) {
      const problem = `the child task was cancelled after its saga had completed and "${later.name}" had ended, so nothing has undone its work`;
      throw new Permanent(`${problem}: check its steps, and undo them by hand`);
    }
  }

  /**
   * Reports whether the handler has replayed as far as it can. Ordinary I/O may delay a branch on its way to a recorded
   * step or a compensation, so a handler with pending I/O gets more time.
   */
  #hasReplayedAll(hasGap: boolean): boolean {
    const { replay } = this;
    const { running, began, deadline } = this.session.attempt;
    if (running?.io?.busy) {
      return replay.stalled(Math.min(hasGap ? TIMES.firstRun : TIMES.stall, (deadline - began) / 2));
    }
    return !hasGap || replay.passesGaps();
  }
}
