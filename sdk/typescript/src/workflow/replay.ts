/**
 * This module delivers results to a handler in their recorded order.
 *
 * A result is delivered once the handler has requested that result and all earlier results. The handler's microtasks
 * run before the next result is delivered.
 *
 * A gap is an earlier result that the handler has not requested. Only changed code or a manual retry leaves a gap open
 * permanently. The replay therefore passes a gap after a bounded wait, or as soon as the handler is known to be idle.
 *
 * A late compensation (see compensation.ts) gets its turn at its marker, and no other branch continues until it has
 * finished.
 */

import { clearTimeout, setImmediate, setTimeout } from "node:timers";

import { Stopped } from "../core/errors.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { runningStep } from "./context.js";
import { isSignal } from "./history.js";
import type { Leftovers } from "./leftovers.js";
import type { Session } from "./session.js";
import { type Match, Signals } from "./signals.js";
import { Suspender } from "./suspension.js";
import { TIMES } from "./times.js";

interface Result {
  position: number;
  deliver(): void;
}

/**
 * Reports whether a caller of `Replay.until` may continue. `gap` is the first recorded result that the handler has not
 * requested. `quiet` is true if no step is running, and the handler has received all available results that it has
 * requested.
 */
type Condition = (state: { gap: Json | undefined; quiet: boolean }) => boolean;

/**
 * @internal Schedules one run of a handler: delivers its results in order, and suspends the task when the handler can
 * only wait.
 */
export class Replay {
  /** Whether the run has ended. Nothing is delivered or started afterwards. */
  over = false;
  /** The positions of the steps that have been sent to the masters, and are not confirmed yet. */
  readonly unconfirmed = new Set<number>();
  /**
   * The ranges of the history in which the replay does not wait for the handler to request each result, by step name. A
   * range starts where the step failed without a record in an earlier run, and ends at the step's later result. The
   * handler may request the results in between only after the step, as behind a concurrency limiter, or not at all.
   */
  readonly detours = new Map<string, { from: number; to: number }>();
  /**
   * Holds back results while a step runs again to reproduce an earlier error (see reruns.ts). The map has a position
   * for the name of each such step. Results after that position are delivered only when the step has finished.
   */
  readonly barriers = new Map<string, number>();
  /**
   * Whether a replay test has skipped a step that a real replay would run again to reproduce its error (see reruns.ts).
   * Without that error, the handler may not repeat the rejection of a request.
   */
  hasSkippedRerun = false;
  /** Decides whether a cancelled task, which runs only to undo its sagas, may be suspended. */
  cancellation: { reachBeforeSuspension(): boolean } | undefined;
  readonly signals: Signals;
  readonly suspender: Suspender;
  /** The available results that the handler has requested, sorted so that the earliest is last. */
  readonly #readyResults: Result[] = [];
  /** The requested results inside late compensations, sorted like `#readyResults`. They do not wait for gaps. */
  #lateResults: Result[] | undefined;
  /** The running late compensation for which all other branches are held back. */
  #holder: Promise<unknown> | undefined;
  readonly #catchUpWaiters: (() => void)[] = [];
  readonly #conditions = new Map<Condition, () => void>();
  /** Resumes the branches that wait in `rejectionsRepeated`. Each entry resolves the promise of one branch. */
  readonly #rejectionWaiters: (() => void)[] = [];
  /** The handler is known to have requested every result before this position. */
  #gapFreeUpTo = 0;
  #codeChanged = false;
  #hasFailedToFlush = false;
  /** The number of unfinished `preparing` calls, such as for a wait that is not registered yet. */
  #preparing = 0;
  #running = 0;
  #lastProgressAt = now();
  #isReviewScheduled = false;
  #nextReviewAt = Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(readonly session: Session, leftovers: Leftovers) {
    this.signals = new Signals(session.history, this.noteActivity);
    this.suspender = new Suspender(session, this, leftovers);
  }

  /** Whether no step is running, and the handler awaits a wait that has not finished. */
  get onlyWaiting(): boolean {
    return this.#running === 0 && this.suspender.awaited(this.signals.match()) !== undefined;
  }

  /**
   * Whether the handler is known to await only steps and waits. This is always true outside the handler, as in
   * middleware.
   */
  get idle(): boolean {
    const { running } = this.session.attempt;
    return !running || running.io?.idle === true;
  }

  /** Whether the task is suspended or recorded results remain to be delivered, so that `caughtUp` may have to wait. */
  get behind(): boolean {
    const { length } = this.session.history.steps;
    if (this.suspender.suspended || length === 0) {
      return this.suspender.suspended;
    }
    const matches = this.signals.match();
    return this.#preparing > 0 || (this.#earliestResult(matches)?.position ?? length) < length
      || this.#findGap(length, matches) !== undefined;
  }

  /**
   * Resolves when the result at `position` is next in order, so that the handler may receive it. A late result is
   * ordered only among other late results.
   */
  turn(position: number, isLate = false): Promise<void> {
    if (this.#isBehindBarrier(position) && runningStep()) {
      this.barriers.clear(); // a rerun that holds a barrier may be waiting for this nested step
    }
    return new Promise((deliver) => {
      insertSorted(isLate ? (this.#lateResults ??= []) : this.#readyResults, { position, deliver });
      this.noteActivity();
    });
  }

  /**
   * Awaits a late compensation, and delivers only late results meanwhile. Other branches would otherwise overtake the
   * compensation, and could win a race that they had lost. They are released if the compensation stalls, because it may
   * be waiting for one of them, as behind a concurrency limiter.
   */
  async holdOthers<T>(compensation: Promise<T>): Promise<T> {
    this.#holder = compensation;
    try {
      return await compensation;
    } finally {
      if (this.#holder === compensation) {
        this.#holder = undefined;
      }
      this.noteActivity();
    }
  }

  /** Resolves when the task is not suspended, and the handler has received the results of all earlier attempts. */
  caughtUp(): Promise<void> {
    this.noteActivity();
    return new Promise((resolve) => this.#catchUpWaiters.push(resolve));
  }

  /**
   * Resolves when the task is not suspended, no result is due, and `condition` holds. No new suspension starts while a
   * caller waits here.
   */
  until(condition: Condition): Promise<void> {
    this.noteActivity();
    return new Promise((resolve) => this.#conditions.set(condition, resolve));
  }

  /**
   * Whether the handler still has to reject a request that an earlier run has rejected. If so, the caller has to await
   * `rejectionsRepeated` before it starts a new operation.
   */
  get owesRejection(): boolean {
    const { requests, attempt } = this.session;
    return requests.owed.size > 0 && attempt.running !== undefined && !runningStep();
  }

  /**
   * Resolves when the handler has again rejected each received request that an earlier run has rejected.
   *
   * A branch must await this before any new operation that has an effect. Unchanged code needs no new operation to
   * reach a rejection, with the one exception that reruns.ts describes. The attempt therefore fails if no other branch
   * can reach the rejection.
   */
  async rejectionsRepeated(): Promise<void> {
    const { attempt } = this.session;
    while (this.owesRejection) {
      if (attempt.stopping) {
        throw new Stopped(attempt.stopping); // the branch that would reject may have ended
      }
      this.noteActivity();
      await new Promise<void>((release) => this.#rejectionWaiters.push(release));
    }
  }

  /**
   * Reports whether the handler has made no progress for `seconds`. The method is meant for the conditions of `until`.
   * After a false result, those conditions are checked again when the time is up.
   */
  stalled(seconds: number): boolean {
    return this.reached(this.#lastProgressAt + seconds);
  }

  /** Reports whether the clock has reached `time`. If not, `scheduleReview` is called at that time. */
  reached(time: number): boolean {
    if (now() >= time) {
      return true;
    }
    this.#nextReviewAt = Math.min(this.#nextReviewAt, time);
    return false;
  }

  /** Records that the handler has requested an operation or received a result, which resets the clock of `stalled`. */
  progress(): void {
    this.#lastProgressAt = now();
  }

  /**
   * Reports whether the replay should skip the recorded results that the handler has not requested, instead of waiting
   * for those requests. The method is meant for the conditions of `until`.
   */
  passesGaps(): boolean {
    for (const { from, to } of this.detours.values()) {
      if (from < this.#gapFreeUpTo && this.#gapFreeUpTo < to) {
        return true;
      }
    }
    if (this.idle || this.#codeChanged) {
      return true;
    }
    this.#codeChanged = this.#hasStalled();
    if (this.#codeChanged) {
      // The worker then tracks the I/O of later replays, so that they need not wait as long.
      this.session.ask({ ask: "watch" }).catch(() => undefined);
    }
    return this.#codeChanged;
  }

  #hasStalled(): boolean {
    const { began, deadline } = this.session.attempt;
    return this.stalled(Math.min(TIMES.stall, (deadline - began) / 2));
  }

  /**
   * Awaits `work`, and holds back all results meanwhile, because the handler is about to receive or request an earlier
   * result.
   */
  async preparing<T>(work: Promise<T>): Promise<T> {
    this.#preparing++;
    try {
      return await work;
    } finally {
      this.#preparing--;
      this.noteActivity();
    }
  }

  /**
   * Runs `work`, such as a step or a request, and prevents a suspension meanwhile. A suspended task is resumed first.
   */
  async running<T>(work: () => Promise<T>): Promise<T> {
    if (this.suspender.suspended) {
      await this.until(() => true);
    }
    this.#running++;
    try {
      return await work();
    } finally {
      this.#running--;
      this.progress();
      this.noteActivity();
    }
  }

  /** Records that the handler's steps or waits have changed, and schedules a review. */
  readonly noteActivity = (): void => {
    this.suspender.noteActivity();
    this.scheduleReview();
  };

  /**
   * Schedules a review, which runs after all microtasks. A review lets the handler continue if it can, and otherwise
   * may suspend the task.
   */
  readonly scheduleReview = (): void => {
    if (!this.#isReviewScheduled && !this.over) {
      this.#isReviewScheduled = true;
      setImmediate(() => {
        this.#isReviewScheduled = false;
        this.#nextReviewAt = Infinity;
        clearTimeout(this.#timer);
        if (!this.over && this.#advance()) {
          this.scheduleReview();
        } else if (this.#nextReviewAt < Infinity && !this.over && !this.suspender.suspended) {
          this.#timer = setTimeout(this.scheduleReview, Math.max(1000 * (this.#nextReviewAt - now()), 1));
        }
      });
    }
  };

  /** Ends the run. */
  close(): void {
    this.over = true;
    clearTimeout(this.#timer);
  }

  /**
   * Resumes one waiting branch, or one group of branches, and returns true. If no branch can continue, returns false,
   * and suspends or wakes the task as needed.
   */
  #advance(): boolean {
    const { session, suspender } = this;
    const matches = this.signals.match();
    if (this.#preparing > 0) {
      return false;
    }
    if (this.#lateResults?.length) {
      return this.#deliverLate(this.#lateResults);
    }
    if (this.#holder && !this.#hasStalled()) {
      return false;
    }
    this.#holder = undefined;
    const next = this.#earliestResult(matches);
    const pending = next !== undefined || this.#catchUpWaiters.length + this.#conditions.size > 0;
    if (suspender.suspended) {
      suspender.resumeIfNeeded(pending || this.#rejectionWaiters.length > 0, matches);
      return false;
    }
    if (this.#rejectionWaiters.length > 0 && (session.requests.owed.size === 0 || session.attempt.stopping)) {
      this.#rejectionWaiters.splice(0).forEach((release) => release());
      return true;
    }
    if (pending && this.#resumeNext(next, matches)) {
      return true;
    }
    const isStuck = !pending && this.#running === 0;
    if (isStuck && this.#awaitsRejection(matches)) {
      return false;
    }
    if (isStuck && session.history.cancelledAt !== undefined && suspender.awaited(matches) && this.cancellation?.reachBeforeSuspension()) {
      return false;
    }
    const suspends = isStuck && suspender.suspend(matches);
    if (!suspends && !next && session.attempt.running && !this.#hasFailedToFlush) {
      session.flush()?.catch((e) => this.#failAfterSteps(e)); // timers and child tasks can start before the suspension
    }
    return false;
  }

  /** Delivers the earliest late result, unless an earlier step is still being recorded. */
  #deliverLate(results: Result[]): boolean {
    const [firstUnconfirmed = Infinity] = this.unconfirmed;
    if (results.at(-1)!.position >= firstUnconfirmed) {
      return false;
    }
    results.pop()!.deliver();
    this.progress();
    return true;
  }

  /**
   * Fails the attempt with `error` once its running steps have finished. The masters start no wait for a stopping
   * attempt, but they still record its steps.
   */
  async #failAfterSteps(error: unknown): Promise<void> {
    this.#hasFailedToFlush = true;
    await this.until(({ quiet }) => quiet);
    this.session.fail(error);
  }

  /**
   * Returns true if the task must not be suspended, because the handler still has to repeat an earlier run's rejection
   * of a request.
   *
   * Call this method only when the history has no more results for the handler. Only work outside steps can then lead
   * to the rejection. If there is no such work, or it takes too long, the attempt fails.
   */
  #awaitsRejection(matches: Match[]): boolean {
    const { session } = this;
    const { running, stopping, began, deadline } = session.attempt;
    if (session.requests.owed.size === 0 || !running || stopping || this.hasSkippedRerun) {
      return false;
    }
    if (this.#rejectionWaiters.length === 0 && !(this.idle && this.suspender.awaited(matches))) {
      return false; // no branch is blocked until the rejection is sent, so the task can be suspended
    }
    const patience = running.io?.busy ? TIMES.firstRun : TIMES.stall;
    if (this.idle || this.stalled(Math.min(patience, (deadline - began) / 2))) {
      session.fail(session.owedError());
    }
    return true;
  }

  /** Reports whether the result at `position` is held back until one of the steps in `barriers` has finished. */
  #isBehindBarrier(position: number): boolean {
    return this.barriers.size > 0 && position > Math.min(...this.barriers.values());
  }

  /**
   * Lets one part of the handler continue: a caller of `until` whose condition holds, the callers of `caughtUp`, or the
   * branch that waits for the result `next`. Returns false if none of them can continue.
   */
  #resumeNext(next: Result | undefined, matches: Match[]): boolean {
    const { length } = this.session.history.steps;
    const position = next?.position ?? Infinity;
    const gap = this.#findGap(Math.min(position, length), matches);
    const quiet = !next && this.#running + this.#catchUpWaiters.length === 0;
    if (gap || !next) {
      for (const [condition, resolve] of this.#conditions) {
        if (condition({ gap, quiet })) {
          resolve();
          return this.#conditions.delete(condition);
        }
      }
    }
    if ((!next && this.#catchUpWaiters.length === 0) || (gap && !this.passesGaps())) {
      return false;
    }
    if (position >= length && this.#catchUpWaiters.length > 0) {
      this.#catchUpWaiters.splice(0).forEach((resolve) => resolve());
      return true;
    }
    const [firstUnconfirmed = Infinity] = this.unconfirmed;
    if (position >= firstUnconfirmed || this.#isBehindBarrier(position)) {
      return false;
    }
    next!.deliver();
    this.progress();
    return true;
  }

  /**
   * Returns the first recorded result before position `end` that the handler has not requested, or undefined if there
   * is none.
   */
  #findGap(end: number, matches: Match[]): Json | undefined {
    const { history } = this.session;
    for (; this.#gapFreeUpTo < end; this.#gapFreeUpTo++) {
      const step = history.steps[this.#gapFreeUpTo]!;
      if (isSignal(step) ? this.signals.expects(step, matches) : history.expects(step)) {
        return step;
      }
    }
    return undefined;
  }

  #earliestResult(matches: Match[]): Result | undefined {
    const step = this.#readyResults.at(-1);
    let best = step && { position: step.position, deliver: () => this.#readyResults.pop()!.deliver() };
    for (const match of matches) {
      if (match.position !== undefined && match.position < (best?.position ?? Infinity)) {
        best = { position: match.position, deliver: () => this.signals.deliver(match) };
      }
    }
    return best;
  }
}

/** Adds a result to a list in which the earliest result is last. */
function insertSorted(results: Result[], result: Result): void {
  let low = 0;
  for (let high = results.length; low < high; ) {
    const middle = (low + high) >> 1;
    [low, high] = results[middle]!.position > result.position ? [middle + 1, high] : [low, middle];
  }
  results.splice(low, 0, result);
}
