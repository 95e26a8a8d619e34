/**
 * The compensating run of a task that was cancelled, or has passed its deadline, inside a saga.
 *
 * The handler is replayed, and whatever it newly asks for never settles. When it can get no further, its open sagas
 * compensate and the run ends. The exception is a saga's step that an earlier attempt may have been running when it was
 * cut off. That step is repeated like any other, so that its branch can add a compensation.
 */

import { Permanent, Stopped } from "../core/errors.js";
import { permanentIn } from "../core/intentions.js";
import { isFinal } from "./failure.js";
import { isMarker, isSignal } from "./history.js";
import type { Replay } from "./replay.js";
import { unreachedDisagreement } from "./replay-errors.js";
import type { Session } from "./session.js";
import { TIMES } from "./times.js";
import type { Sagas } from "./unfinished-sagas.js";
import type { Durable } from "./wait.js";

/** @internal Ends one compensating run. */
export class Cancellation {
  #hasBegun = false;
  /** Whether a branch has got as far as the history goes. */
  #isReached = false;
  #hasReturned = false;
  #handlerFailure: { error: unknown } | undefined;
  /** The steps that may have been cut off. */
  readonly #repeats = new Set<Durable<unknown>>();
  /** Those of `#repeats` that wait for their next try. */
  readonly #backingOff = new Set<Durable<unknown>>();
  /** The error of a repeat that the next attempt has to make again. */
  #repeatFailure: { error: unknown } | undefined;

  constructor(
    readonly session: Session,
    readonly replay: Replay,
    readonly sagas: Sagas,
  ) {
    // A wait is left open if the history has only signals for it that it skips.
    replay.reachCancellation = () => {
      const isFirst = !this.#hasBegun && !this.#awaitsBackoff;
      this.reach();
      return isFirst;
    };
  }

  /** Is called when the handler asks for a step, except inside another step. */
  noteStep(step: Durable<unknown>): void {
    const { attempt, history } = this.session;
    if (attempt.assignment.cut_off === true && step.block !== undefined && history.given < history.cancelledAt!) {
      this.#repeats.add(step);
    }
  }

  /** Reports whether an operation is a step that may have been cut off. */
  isRepeat(operation: Durable<unknown> | undefined): boolean {
    return operation !== undefined && this.#repeats.has(operation);
  }

  /** Notes a step's error that the history does not get. */
  noteUnrecordedError(step: Durable<unknown>, error: unknown): void {
    if (this.isRepeat(step) && !permanentIn(error)) {
      this.#repeatFailure ??= { error };
    }
  }

  /** Awaits a step's backoff. No saga compensates during the backoff of a repeat, so the task is suspended. */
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

  /** Notes that a branch has asked for something that the history lacks. */
  reach(): void {
    this.#isReached = true;
    this.#begin();
  }

  noteReturn(): void {
    this.#hasReturned = true;
    this.reach();
  }

  /** Notes the handler's error, which may be its reaction to a cancelled child task. */
  noteError(error: unknown): void {
    this.#isReached ||= isFinal(error);
    this.#handlerFailure = { error };
    this.#begin();
  }

  #begin(): void {
    this.sagas.noteChange(); // the handler may have given up a step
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
    if (!this.#isReached && history.unreached().length > 0) {
      throw this.#handlerFailure!.error; // the replay has failed before it has found all compensations
    }
    const skipped = history.steps.slice(history.given + 1, history.cancelledAt).find((step) => !isSignal(step) && history.expects(step));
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

  /** Throws if a child task has completed its last saga, and must not undo it because other work has followed. */
  #checkUnreportedSaga(): void {
    const { steps, cancelledAt } = this.session.history;
    const end = this.sagas.unreported?.unreportedAt ?? Infinity;
    const later = steps.slice(end + 1, cancelledAt).find(({ kind, name }) => (kind === "STEP_RUN" || kind === "STEP_CALL") && !isMarker(name));
    if (later) {
      const problem = `the child task was cancelled after its saga had completed and "${later.name}" had ended, so nothing has undone its work`;
      throw new Permanent(`${problem}: check its steps, and undo them by hand`);
    }
  }

  /** Ordinary I/O may delay a branch on its way to a recorded step, or to a compensation. */
  #hasReplayedAll(hasGap: boolean): boolean {
    const { replay } = this;
    const { running, began, deadline } = this.session.attempt;
    if (running?.io?.busy) {
      return replay.stalled(Math.min(hasGap ? TIMES.firstRun : TIMES.stall, (deadline - began) / 2));
    }
    return !hasGap || replay.passesGaps();
  }
}
