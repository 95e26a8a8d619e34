/**
 * Suspending a task whose handler awaits something that has not happened.
 *
 * The worker decides whether the handler is kept, and continues in the next attempt, or is dropped. The waits of a
 * dropped handler never settle, but its I/O continues. If it then asks for anything, the task gets a second run.
 */

import { Permanent } from "../core/errors.js";
import { now, onAbort } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { keyOf, SAGA_WAIT } from "./history.js";
import type { Leftovers } from "./leftovers.js";
import type { Run, SuspendAnswer, SuspendRequest } from "./protocols.js";
import type { Session } from "./session.js";
import type { Match, Signals } from "./signals.js";
import { TIMES } from "./times.js";
import type { Durable } from "./wait.js";

/** The part of an attempt's timeout for which a waiting handler may hold its slot. */
const HOLD_SHARE = 0.9;

interface Blocked {
  name: string;
  promise: Durable<any>;
  parks: Json[];
  ended(): void;
}

/** The part of Replay that suspensions use. */
interface Scheduler {
  over: boolean;
  readonly signals: Signals;
  readonly poke: () => void;
  readonly review: () => void;
  preparing<T>(work: Promise<T>): Promise<T>;
  stalled(seconds: number): boolean;
  reached(time: number): boolean;
}

/** @internal The open sleeps and calls of one run of a handler, and its suspensions. */
export class Suspender {
  /** Whether the task is suspended, and the handler has no valid attempt. */
  suspended = false;
  /** Whether the handler must not be kept. */
  mustReplay = false;
  readonly #blocked = new Map<Durable<any>, Blocked>();
  #waitingSince = 0;
  #hold: number | undefined; // see SuspendAnswer
  #resuming = false;
  #active = false; // the suspended handler may have asked for something
  #dropped = false;
  #mayRunAgain = true;
  #outOfTime = false; // the run has had all the time that a second run can get
  readonly #stepsAtStart: number;

  constructor(
    readonly session: Session,
    readonly replay: Scheduler,
    readonly leftovers: Leftovers,
  ) {
    this.#stepsAtStart = session.history.steps.length;
  }

  /** Starts waits, and resolves when the history has all their steps. */
  block(promise: Durable<any>, name: string, parks: Json[]): Promise<void> {
    promise.changed = this.replay.review; // to await a wait again is no new request
    this.replay.poke();
    return new Promise((ended) => this.#update({ name, promise, parks, ended }));
  }

  /** Forgets a wait that the handler has given up. */
  cancel(promise: Durable<any>): void {
    this.#blocked.delete(promise);
    this.replay.poke();
  }

  /** Forgets all waits. */
  clear(): void {
    this.#blocked.clear();
  }

  /** Returns a wait that the handler awaits. */
  awaited(matches: readonly Match[], except?: ReadonlyMap<Durable<unknown>, unknown>): Pick<Blocked, "name" | "promise"> | undefined {
    for (const blocked of this.#blocked.values()) {
      if (blocked.promise.awaited && !except?.has(blocked.promise)) {
        return blocked;
      }
    }
    return matches[0]?.wait;
  }

  /** Is called when no step runs and no result is due. It returns false if the attempt continues with I/O. */
  suspend(matches: Match[]): boolean {
    const { session, replay } = this;
    const { running } = session.attempt;
    const first = this.awaited(matches);
    if (!first) {
      return false;
    }
    if (!running) {
      first.promise.cancel();
      first.promise.fail(new Permanent("a middleware can run steps, but only the handler can wait"));
      return true;
    }
    const sending = session.sendAhead();
    if (sending) {
      replay.preparing(sending).catch((e) => running.fail(e));
    } else if (this.#holdsSlot(running)) {
      return false;
    } else {
      this.#askWorker(running, first.name, matches).catch((e) => running.fail(e));
    }
    return true;
  }

  /** Has the task woken if its kept handler needs an attempt. */
  resumeIfNeeded(needed: boolean, matches: readonly Match[]): void {
    const { starts, cancels, open } = this.session.history;
    this.#active = needed || starts.size + cancels.length > 0 || matches.some(({ park }) => !open.has(keyOf(park!)));
    if (this.#active && !this.#resuming) {
      this.#resuming = true;
      this.session.ask({ ask: "wake" }).catch((e) => this.session.fail(e));
    }
  }

  /** Notes that the handler has asked for something, or has ended. After a drop, that causes a second run. */
  noteActivity(): void {
    this.#active = true;
    if (this.#dropped && this.#mayRunAgain) {
      this.#mayRunAgain = false;
      const { host, task, assignment } = this.session.attempt;
      const delay = now() - this.#waitingSince;
      const { steps, recorded } = this.session.history;
      const progressed = steps.length + recorded > this.#stepsAtStart;
      if (this.#outOfTime && !progressed) {
        host.log(`task ${task} stays suspended, because its second run ended before its I/O: move slow I/O into a step`);
      } else if (delay < TIMES.secondRun) {
        host.late({ task, fence: assignment.fence, delay });
      }
    }
  }

  /**
   * Reports whether a second run that cannot be kept goes on waiting for its I/O. It cannot see its waits end meanwhile,
   * so it stops once that I/O should be over. If that is too early, its late request earns the next run more time.
   */
  #holdsSlot(running: Run): boolean {
    const { replay } = this;
    const { attempt } = this.session;
    if (this.#hold === undefined || attempt.stopping) {
      return false;
    }
    const beforeTimeout = attempt.began + HOLD_SHARE * (attempt.deadline - attempt.began);
    if (replay.reached(Math.min(this.#waitingSince + TIMES.secondRun, beforeTimeout))) {
      this.#outOfTime = true;
      this.#warnOfCutOff(running);
      return false;
    }
    if (!replay.reached(this.#waitingSince + this.#hold)) {
      return true;
    }
    return running.io?.busy === true && !replay.stalled(Math.max(TIMES.stall, 2 * this.#hold));
  }

  #warnOfCutOff({ io }: Run): void {
    if (!io?.idle) {
      this.session.attempt.write("suspended while a promise outside a step was pending: move slow I/O into a step\n");
    }
  }

  #changes(matches: Match[]): SuspendRequest["changes"] {
    const { history } = this.session;
    const { starts, cancels } = history;
    const { start, cancel } = this.replay.signals.changes(matches);
    if (history.lacksSagaWait && !starts.has(keyOf(SAGA_WAIT))) {
      start.push(SAGA_WAIT);
    } else if (history.hasSpareSagaWait) {
      cancel.push(SAGA_WAIT);
    }
    return { start: [...starts.values(), ...start], cancel: [...cancels, ...cancel] };
  }

  async #askWorker(running: Run, name: string, matches: Match[]): Promise<void> {
    const { session, replay } = this;
    const { history } = session;
    const request: SuspendRequest = {
      changes: this.#changes(matches),
      bytes: history.loadedBytes + history.recordedBytes,
      mayStay: !this.mustReplay && this.#hold === undefined,
    };
    const cancels = history.cancels.splice(0);
    const started = request.changes.start.filter((park) => !history.open.has(keyOf(park)));
    started.forEach((park) => history.open.set(keyOf(park), park));
    history.starts.clear();
    this.suspended = true;
    this.#active = false;
    if (this.#hold === undefined) {
      this.#waitingSince = now();
    }
    const { assignment, dropped, outOfTime = false, hold }: SuspendAnswer = await session.ask({ ask: "suspend", ...request });
    if (dropped) {
      this.#outOfTime ||= outOfTime;
      this.#drop(running, name, { ...request.changes, ...dropped });
      return;
    }
    this.suspended = false;
    this.#resuming = false;
    this.#hold = hold;
    if (assignment) {
      session.resume(assignment);
    } else {
      started.forEach((park) => history.open.delete(keyOf(park)));
      history.cancels.push(...cancels);
      onAbort(session.attempt.signal, replay.review);
    }
    const unsent = history.starts.size;
    this.#blocked.forEach((blocked) => this.#update(blocked));
    history.count += assignment ? history.starts.size - unsent : 0;
    replay.poke();
  }

  #drop(running: Run, name: string, suspend: Json): void {
    this.#spareSteps(running);
    if (!this.#active && this.leftovers.includesAny(this.#blocked.keys())) {
      this.#mayRunAgain = false; // the handler will react to the step's rejection, and the backoff wakes the task
    }
    running.suspend(name, { suspend });
    this.#dropped = true;
    if (this.#active) {
      this.noteActivity();
    }
  }

  /** Leaves the steps of a dropped handler unsettled, unless they may hold the permit of a limiter. */
  #spareSteps({ io }: Run): void {
    this.leftovers.spare((step) => !step.forwarded || io?.idle === true);
  }

  /** Ends a wait, or starts those of its parts that the masters do not have, such as calls that had no room. */
  #update(blocked: Blocked): void {
    const { positions, open, starts } = this.session.history;
    blocked.parks = blocked.parks.filter((park) => !positions.has(keyOf(park)));
    blocked.parks.forEach((park) => open.has(keyOf(park)) || starts.set(keyOf(park), park));
    if (blocked.parks.length > 0) {
      this.#blocked.set(blocked.promise, blocked);
    } else {
      this.#blocked.delete(blocked.promise);
      blocked.ended();
    }
  }
}
