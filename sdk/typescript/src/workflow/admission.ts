/** The rules that a handler has to pass before it starts a step, a wait or a reply that its history does not have. */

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

/** @internal Decides whether one run of a handler may do something new. */
export class Admission {
  readonly unrecorded: UnrecordedErrors;
  /** The steps and calls that have lost their last race to a timer or to other I/O, with their descriptions. */
  readonly #outrun = new Map<Durable<unknown>, string>();

  constructor(
    readonly session: Session,
    readonly replay: Replay,
    readonly sagas: Sagas,
    readonly cancellation: Cancellation,
  ) {
    this.unrecorded = new UnrecordedErrors(sagas);
  }

  /** Whether `admit` would resolve immediately, as it mostly does. */
  get isOpen(): boolean {
    const { sagas } = this;
    return this.unrecorded.isEmpty && this.#outrun.size === 0 && !sagas.failure && !sagas.hasAbandoned && !this.isEnding && !this.#isCancelledInSaga;
  }

  /** Whether the run only has its sagas left to compensate. */
  get isEnding(): boolean {
    return this.sagas.closing || this.session.history.cancelledAt !== undefined;
  }

  /** Whether a compensating run is going to follow this attempt. */
  get #isCancelledInSaga(): boolean {
    const { attempt, history } = this.session;
    return attempt.stopReason === "cancelled" && (history.inSaga === true || history.hasSagaWait);
  }

  /** Follows the races of a step or a call. Its result is going to be recorded, and would win those races in a replay. */
  watchRaces(promise: Durable<unknown>, isUnfinished: () => boolean, describe: () => string): void {
    promise.raceEnded = (isReplayable) => {
      promise.lostAt = this.session.history.given;
      if (isReplayable) {
        this.#outrun.delete(promise);
      } else if (isUnfinished() && !this.session.attempt.stopReason) {
        this.#outrun.set(promise, describe());
      }
    };
  }

  /**
   * Resolves if the handler may continue with `next`, which describes the new operation for an error. Otherwise it fails the
   * attempt. `step` is the operation's name if it is a step, because a step that has failed may be called again.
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
        await this.#checkObjections(next, block);
      }
      if (!this.sagas.hasAbandoned && !this.isEnding) {
        return;
      }
      await this.#awaitAbandonedSagas(next, block);
    }
  }

  /**
   * Reports whether the calling branch skips a value or a reply, because its work is going to be undone. The branch
   * continues to its next step or wait: it may have a compensation to add first, or a step that was cut off.
   * `isNew`: no earlier run has got past this call.
   */
  skipsMessage(isNew: boolean): boolean {
    const block = runningBlock();
    if (!this.#appliesTo(block)) {
      return block?.closed === true;
    }
    if (this.session.history.cancelledAt !== undefined) {
      block?.outwards.forEach((open) => (open.outlastsCancellation ||= isNew));
      this.cancellation.reach(); // the branch may never get to a step or a wait
    }
    return this.isEnding;
  }

  /** The rules concern neither middleware nor the inside of a step. A closed block starts nothing anyway. */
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
   * Has the sagas compensate that have lost a race. The branches of such a saga only wait, because the race may have ended
   * with an error after which the task is retried.
   */
  async #awaitAbandonedSagas(next: string, block: Block | undefined): Promise<void> {
    const { replay, sagas } = this;
    // Meanwhile the handler may await the saga again, or end.
    await replay.until(({ gap }) => !gap || replay.passesGaps());
    if (!this.#appliesTo(block) || this.isEnding) {
      return;
    }
    if (sagas.isInAbandoned(block)) {
      await sagas.changed();
    } else if (this.#objection(next) === undefined) {
      sagas.interruptAbandoned();
      await sagas.finished();
    } else {
      await this.#checkObjections(next, block);
    }
  }

  async #checkObjections(next: string, block: Block | undefined): Promise<void> {
    const { attempt } = this.session;
    const mayPass = (): boolean => !attempt.running || block?.closed === true || this.#objection(next) === undefined;
    while (!mayPass()) {
      // An error may be about to end the handler, and a retry must not repeat the steps that still run.
      await this.replay.until(({ gap, quiet }) => mayPass() || this.sagas.compensating || this.#isSettled(gap !== undefined, quiet));
      if (this.sagas.compensating) {
        await this.sagas.finished();
      } else if (!mayPass()) {
        this.session.fail(this.#objection(next)!.error);
        return never();
      }
    }
  }

  /** A step that an ordinary timeout has given up may hang, so it gets a limited time. */
  #isSettled(hasGap: boolean, quiet: boolean): boolean {
    if (quiet) {
      return !hasGap || this.replay.passesGaps();
    }
    return this.#outrun.size > 0 && this.replay.stalled(TIMES.stall);
  }

  /** Returns the error with which the attempt has to fail. */
  #objection(next: string): { error: unknown } | undefined {
    if (this.sagas.failure) {
      return this.sagas.failure;
    }
    for (const [promise, loser] of this.#outrun) {
      if (!promise.awaited && !promise.block?.closed) {
        return { error: outrunError(loser, next) };
      }
      this.#outrun.delete(promise);
    }
    // A cancelled task is not replayed, so its handler may clean up.
    const failure = this.session.attempt.stopReason === "cancelled" ? undefined : this.unrecorded.blocking();
    return failure && { error: explainUnrecorded(failure, next) };
  }
}

function outrunError(loser: string, next: string): Permanent {
  const problem = `${loser} has lost a race to a timer or other I/O that is not recorded. It would win that race in a replay, so the handler cannot continue with ${next}.`;
  return new Permanent(`${problem} Give a step a policy with a timeout, race a child task against sleep(), and put other I/O into a step.`);
}
