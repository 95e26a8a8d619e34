/**
 * This module suspends a task whose handler cannot continue until a wait finishes.
 *
 * The worker decides what happens to the handler. A kept handler stays in memory, and continues in the next attempt. A
 * dropped handler is replayed later. Its waits never settle, but its I/O continues.
 *
 * If a dropped handler then requests a step or a wait, or returns, the task gets a second run. A second run is a replay
 * that gives such I/O more time.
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

/** The fraction of an attempt's timeout for which a waiting handler may hold its slot. */
const HOLD_SHARE = 0.9;

/** An unfinished sleep, backoff, child call or fan-out. `parks` has its unfinished waits, in the API's format. */
interface Blocked {
  name: string;
  promise: Durable<any>;
  parks: Json[];
  ended(): void;
}

/** The members of `Replay` that a `Suspender` uses. */
interface Scheduler {
  over: boolean;
  readonly signals: Signals;
  readonly noteActivity: () => void;
  readonly scheduleReview: () => void;
  preparing<T>(work: Promise<T>): Promise<T>;
  stalled(seconds: number): boolean;
  reached(time: number): boolean;
}

/** @internal Tracks the open sleeps and child calls of one run of a handler, and suspends and wakes the task. */
export class Suspender {
  /** Whether the task is suspended, so that the handler has no valid attempt. */
  suspended = false;
  /**
   * Whether the next suspension has to discard the handler instead of keeping it in memory, so that the task is
   * replayed.
   */
  mustReplay = false;
  readonly #blocked = new Map<Durable<any>, Blocked>();
  #waitingSince = 0;
  /** The seconds of I/O for which the worker lets the handler hold its slot. See `SuspendAnswer.hold`. */
  #holdSeconds: number | undefined;
  #resuming = false;
  /** Whether the handler may have requested an operation since the task was suspended. */
  #hasNewActivity = false;
  #dropped = false;
  #mayRunAgain = true;
  /** Whether the handler's I/O has had the longest time that any run can get, so that another replay would not help. */
  #outOfTime = false;
  readonly #stepsAtStart: number;

  constructor(
    readonly session: Session,
    readonly replay: Scheduler,
    readonly leftovers: Leftovers,
  ) {
    this.#stepsAtStart = session.history.steps.length;
  }

  /** Starts the waits in `parks`, and resolves when the history has a step for each of them. */
  block(promise: Durable<any>, name: string, parks: Json[]): Promise<void> {
    promise.changed = this.replay.scheduleReview; // awaiting a wait again does not count as new activity
    this.replay.noteActivity();
    return new Promise((ended) => this.#updateWait({ name, promise, parks, ended }));
  }

  /** Stops tracking a wait that the handler has cancelled. */
  cancel(promise: Durable<any>): void {
    this.#blocked.delete(promise);
    this.replay.noteActivity();
  }

  /** Forgets all waits. */
  clear(): void {
    this.#blocked.clear();
  }

  /**
   * Returns any unfinished wait that the handler awaits, or undefined if there is none. Sleeps and calls in `except`
   * are ignored.
   */
  awaited(matches: readonly Match[], except?: ReadonlyMap<Durable<unknown>, unknown>): Pick<Blocked, "name" | "promise"> | undefined {
    for (const blocked of this.#blocked.values()) {
      if (blocked.promise.awaited && !except?.has(blocked.promise)) {
        return blocked;
      }
    }
    return matches[0]?.wait;
  }

  /**
   * Starts to suspend the task. The caller must have checked that no step is running and no result is due. Returns
   * false if the attempt continues, because the handler awaits no wait or holds its slot for I/O.
   */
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

  /**
   * Asks the worker to wake the suspended task if the handler, which is still in memory, needs an attempt. For example,
   * the handler may have started a new wait.
   */
  resumeIfNeeded(needed: boolean, matches: readonly Match[]): void {
    const { starts, cancels, open } = this.session.history;
    this.#hasNewActivity = needed || starts.size + cancels.length > 0 || matches.some(({ park }) => !open.has(keyOf(park!)));
    if (this.#hasNewActivity && !this.#resuming) {
      this.#resuming = true;
      this.session.ask({ ask: "wake" }).catch((e) => this.session.fail(e));
    }
  }

  /**
   * Records that the handler has requested an operation, or has ended. If the worker has already abandoned the handler,
   * this shows that the handler was still working. The task is then replayed with more time for its I/O.
   */
  noteActivity(): void {
    this.#hasNewActivity = true;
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
   * Reports whether a waiting handler should stay in its slot so that its I/O can finish. This concerns a second run (a
   * replay that gives the I/O more time) if the worker cannot keep the handler in memory without a slot.
   *
   * Such a run does not notice when its waits finish, so it gives up the slot once the I/O is expected to be over. If
   * the I/O ends later, the next run gets more time.
   */
  #holdsSlot(running: Run): boolean {
    const { replay } = this;
    const { attempt } = this.session;
    if (this.#holdSeconds === undefined || attempt.stopping) {
      return false;
    }
    const beforeTimeout = attempt.began + HOLD_SHARE * (attempt.deadline - attempt.began);
    if (replay.reached(Math.min(this.#waitingSince + TIMES.secondRun, beforeTimeout))) {
      this.#outOfTime = true;
      this.#warnOfCutOff(running);
      return false;
    }
    if (!replay.reached(this.#waitingSince + this.#holdSeconds)) {
      return true;
    }
    return running.io?.busy === true && !replay.stalled(Math.max(TIMES.stall, 2 * this.#holdSeconds));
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
      mayStay: !this.mustReplay && this.#holdSeconds === undefined,
    };
    const cancels = history.cancels.splice(0);
    const started = request.changes.start.filter((park) => !history.open.has(keyOf(park)));
    started.forEach((park) => history.open.set(keyOf(park), park));
    history.starts.clear();
    this.suspended = true;
    this.#hasNewActivity = false;
    if (this.#holdSeconds === undefined) {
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
    this.#holdSeconds = hold;
    if (assignment) {
      session.resume(assignment);
    } else {
      started.forEach((park) => history.open.delete(keyOf(park)));
      history.cancels.push(...cancels);
      onAbort(session.attempt.signal, replay.scheduleReview);
    }
    const unsent = history.starts.size;
    this.#blocked.forEach((blocked) => this.#updateWait(blocked));
    history.count += assignment ? history.starts.size - unsent : 0;
    replay.noteActivity();
  }

  #drop(running: Run, name: string, suspend: Json): void {
    this.#spareSteps(running);
    if (!this.#hasNewActivity && this.leftovers.includesAny(this.#blocked.keys())) {
      // The task needs no extra replay. Whatever the handler does next only reacts to the step's rejection, and the
      // backoff wakes the task.
      this.#mayRunAgain = false;
    }
    running.suspend(name, { suspend });
    this.#dropped = true;
    if (this.#hasNewActivity) {
      this.noteActivity();
    }
  }

  /**
   * Leaves the steps of an abandoned handler pending, so that their `catch` blocks do not run. Steps that may hold a
   * permit of a concurrency limiter are still rejected, which frees the permit.
   */
  #spareSteps({ io }: Run): void {
    this.leftovers.spare((step) => !step.forwarded || io?.idle === true);
  }

  /**
   * Resolves a blocked operation if all its waits have finished. Otherwise queues the waits that the masters do not
   * have, such as child calls for which a queue had no room.
   */
  #updateWait(blocked: Blocked): void {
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
