/**
 * Handing results to a handler in their recorded order.
 *
 * A result is delivered once the handler has asked for it and for all earlier ones. The handler's microtasks run before
 * it gets the next. An earlier result that it has not asked for is a gap. Only changed code or a manual retry leaves a
 * gap open, so a gap is passed after a bounded wait, or when the handler is known to be idle.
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

/** Reports whether to continue. `quiet`: no step runs, and the handler has all results that it has asked for. */
type Condition = (state: { gap: Json | undefined; quiet: boolean }) => boolean;

/** @internal The order of the results in one run of a handler. */
export class Replay {
  /** Whether the run has ended. Nothing is delivered or started afterwards. */
  over = false;
  /** The positions of the steps that are being recorded. */
  readonly unconfirmed = new Set<number>();
  /**
   * By step: the positions between its unrecorded failure and its result. The handler may reach them only after that
   * step, as behind a limiter, or not at all, so gaps there are passed.
   */
  readonly detours = new Map<string, { from: number; to: number }>();
  /** By running step of reruns.ts: the position after which results wait for it. */
  readonly barriers = new Map<string, number>();
  /** Whether a replay test has skipped a step of reruns.ts, on whose error a rejection may depend. */
  hasSkippedRerun = false;
  /** Is called before a compensating run would be suspended. It returns false if that may happen after all. */
  reachCancellation = (): boolean => false;
  readonly signals: Signals;
  readonly suspender: Suspender;
  readonly #ready: Result[] = []; // the earliest last
  readonly #behind: (() => void)[] = [];
  readonly #conditions = new Map<Condition, () => void>();
  readonly #held: (() => void)[] = []; // until the handler has repeated its rejections
  #checked = 0; // there is no gap before this position
  #codeChanged = false;
  #hasFailedToFlush = false;
  #preparing = 0; // waits that are not in their place yet
  #running = 0;
  #progressed = now();
  #turnIsDue = false;
  #alarm = Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(readonly session: Session, leftovers: Leftovers) {
    this.signals = new Signals(session.history, this.poke);
    this.suspender = new Suspender(session, this, leftovers);
  }

  /** Whether no step runs, and the handler awaits a wait that has not ended. */
  get onlyWaiting(): boolean {
    return this.#running === 0 && this.suspender.awaited(this.signals.match()) !== undefined;
  }

  /** Whether the handler is known to await only steps and waits. Outside the handler there is nothing else to wait for. */
  get idle(): boolean {
    const { running } = this.session.attempt;
    return !running || running.io?.idle === true;
  }

  /** Whether `caughtUp` may have anything to wait for. */
  get behind(): boolean {
    const { length } = this.session.history.steps;
    if (this.suspender.suspended || length === 0) {
      return this.suspender.suspended;
    }
    const matches = this.signals.match();
    return this.#preparing > 0 || (this.#earliest(matches)?.position ?? length) < length || this.#gap(length, matches) !== undefined;
  }

  /** Resolves when the handler may see the step at a position. */
  turn(position: number): Promise<void> {
    if (this.#isBehindBarrier(position) && runningStep()) {
      this.barriers.clear(); // one of their steps may be waiting for this nested step
    }
    return new Promise((deliver) => {
      let low = 0;
      for (let high = this.#ready.length; low < high; ) {
        const middle = (low + high) >> 1;
        [low, high] = this.#ready[middle]!.position > position ? [middle + 1, high] : [low, middle];
      }
      this.#ready.splice(low, 0, { position, deliver });
      this.poke();
    });
  }

  /** Resolves when the handler has a valid attempt, and has got the results of all earlier ones. */
  caughtUp(): Promise<void> {
    this.poke();
    return new Promise((resolve) => this.#behind.push(resolve));
  }

  /** Resolves when the handler has a valid attempt, no result is due, and a condition holds. The task is not suspended meanwhile. */
  until(condition: Condition): Promise<void> {
    this.poke();
    return new Promise((resolve) => this.#conditions.set(condition, resolve));
  }

  /** Whether the calling branch has to await `rejectionsRepeated`. */
  get owes(): boolean {
    const { requests, attempt } = this.session;
    return requests.owed.size > 0 && attempt.running !== undefined && !runningStep();
  }

  /**
   * Resolves when the handler has repeated the recorded rejections of the requests that it has received.
   *
   * It is awaited before anything new that has an effect. Unchanged code needs only the steps of reruns.ts to get to a
   * rejection, so the attempt fails if the other branches cannot get there.
   */
  async rejectionsRepeated(): Promise<void> {
    const { attempt } = this.session;
    while (this.owes) {
      if (attempt.stopping) {
        throw new Stopped(attempt.stopping); // the branch that would reject may have ended
      }
      this.poke();
      await new Promise<void>((release) => this.#held.push(release));
    }
  }

  /** For conditions: reports whether the handler has made no progress for so long. If not, they are checked again then. */
  stalled(seconds: number): boolean {
    return this.reached(this.#progressed + seconds);
  }

  /** Is `stalled` for a point in time. */
  reached(time: number): boolean {
    if (now() >= time) {
      return true;
    }
    this.#alarm = Math.min(this.#alarm, time);
    return false;
  }

  /** Notes that the handler has asked for something, or has got it. */
  progress(): void {
    this.#progressed = now();
  }

  /** For conditions: reports whether to continue without the results that the handler has not asked for. */
  passesGaps(): boolean {
    for (const { from, to } of this.detours.values()) {
      if (from < this.#checked && this.#checked < to) {
        return true;
      }
    }
    if (this.idle || this.#codeChanged) {
      return true;
    }
    const { began, deadline } = this.session.attempt;
    this.#codeChanged = this.stalled(Math.min(TIMES.stall, (deadline - began) / 2));
    if (this.#codeChanged) {
      this.session.ask({ ask: "watch" }).catch(() => undefined); // so that others need not wait as long
    }
    return this.#codeChanged;
  }

  /** Holds back all results, because the handler is about to get or to await an earlier one. */
  async preparing<T>(work: Promise<T>): Promise<T> {
    this.#preparing++;
    try {
      return await work;
    } finally {
      this.#preparing--;
      this.poke();
    }
  }

  /** Keeps the task from being suspended during a step or a request. */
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
      this.poke();
    }
  }

  /** Notes that the handler's steps or waits have changed. */
  readonly poke = (): void => {
    this.suspender.noteActivity();
    this.review();
  };

  /** Has the handler's state looked at again, after all microtasks. */
  readonly review = (): void => {
    if (!this.#turnIsDue && !this.over) {
      this.#turnIsDue = true;
      setImmediate(() => {
        this.#turnIsDue = false;
        this.#alarm = Infinity;
        clearTimeout(this.#timer);
        if (!this.over && this.#advance()) {
          this.review();
        } else if (this.#alarm < Infinity && !this.over && !this.suspender.suspended) {
          this.#timer = setTimeout(this.review, Math.max(1000 * (this.#alarm - now()), 1));
        }
      });
    }
  };

  /** Ends the run. */
  close(): void {
    this.over = true;
    clearTimeout(this.#timer);
  }

  /** Lets the handler continue in one place, and reports whether it could. */
  #advance(): boolean {
    const { session, suspender } = this;
    const matches = this.signals.match();
    if (this.#preparing > 0) {
      return false;
    }
    const next = this.#earliest(matches);
    const pending = next !== undefined || this.#behind.length + this.#conditions.size > 0;
    if (suspender.suspended) {
      suspender.resumeIfNeeded(pending || this.#held.length > 0, matches);
      return false;
    }
    if (this.#held.length > 0 && (session.requests.owed.size === 0 || session.attempt.stopping)) {
      this.#held.splice(0).forEach((release) => release());
      return true;
    }
    if (pending && this.#continue(next, matches)) {
      return true;
    }
    const isStuck = !pending && this.#running === 0;
    if (isStuck && this.#awaitsRejection(matches)) {
      return false;
    }
    if (isStuck && session.history.cancelledAt !== undefined && suspender.awaited(matches) && this.reachCancellation()) {
      return false;
    }
    const suspends = isStuck && suspender.suspend(matches);
    if (!suspends && !next && session.attempt.running && !this.#hasFailedToFlush) {
      session.flush()?.catch((e) => this.#failAfterSteps(e)); // timers and children need not wait
    }
    return false;
  }

  /** The masters start no wait for a stopping attempt, but they still record its running steps. */
  async #failAfterSteps(error: unknown): Promise<void> {
    this.#hasFailedToFlush = true;
    await this.until(({ quiet }) => quiet);
    this.session.fail(error);
  }

  /**
   * Is called when the history has nothing more for the handler, and returns false if the task can be suspended. Only work
   * outside steps can still lead to a rejection that is owed. Otherwise the task stops.
   */
  #awaitsRejection(matches: Match[]): boolean {
    const { session } = this;
    const { running, stopping, began, deadline } = session.attempt;
    if (session.requests.owed.size === 0 || !running || stopping || this.hasSkippedRerun) {
      return false;
    }
    if (this.#held.length === 0 && !(this.idle && this.suspender.awaited(matches))) {
      return false; // a suspension has no effect
    }
    const patience = running.io?.busy ? TIMES.firstRun : TIMES.stall;
    if (this.idle || this.stalled(Math.min(patience, (deadline - began) / 2))) {
      session.fail(session.owedError());
    }
    return true;
  }

  /** Reports whether the result at a position is behind one of `barriers`. */
  #isBehindBarrier(position: number): boolean {
    return this.barriers.size > 0 && position > Math.min(...this.barriers.values());
  }

  #continue(next: Result | undefined, matches: Match[]): boolean {
    const { length } = this.session.history.steps;
    const position = next?.position ?? Infinity;
    const gap = this.#gap(Math.min(position, length), matches);
    const quiet = !next && this.#running + this.#behind.length === 0;
    if (gap || !next) {
      for (const [condition, resolve] of this.#conditions) {
        if (condition({ gap, quiet })) {
          resolve();
          return this.#conditions.delete(condition);
        }
      }
    }
    if ((!next && this.#behind.length === 0) || (gap && !this.passesGaps())) {
      return false;
    }
    if (position >= length && this.#behind.length > 0) {
      this.#behind.splice(0).forEach((resolve) => resolve());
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

  /** Returns the first gap before a position. */
  #gap(end: number, matches: Match[]): Json | undefined {
    const { history } = this.session;
    for (; this.#checked < end; this.#checked++) {
      const step = history.steps[this.#checked]!;
      if (isSignal(step) ? this.signals.expects(step, matches) : history.expects(step)) {
        return step;
      }
    }
    return undefined;
  }

  #earliest(matches: Match[]): Result | undefined {
    const step = this.#ready.at(-1);
    let best = step && { position: step.position, deliver: () => this.#ready.pop()!.deliver() };
    for (const match of matches) {
      if (match.position !== undefined && match.position < (best?.position ?? Infinity)) {
        best = { position: match.position, deliver: () => this.signals.deliver(match) };
      }
    }
    return best;
  }
}
