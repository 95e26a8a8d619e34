/**
 * This module groups the items of a collector into calls of the collector's function, and decides when each call
 * starts.
 *
 * A call is pending while it gathers items, and started once the function runs. To snooze an item is to fail it with
 * `Snooze`, so that its task runs again later without using a retry. A last retry is the item of a task that has failed
 * before, and would become DEAD if it failed again.
 */

import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers";

import { isError } from "../core/describe.js";
import { seconds } from "../core/durations.js";
import { Permanent, Snooze, Stopped } from "../core/errors.js";
import { intentionIn } from "../core/intentions.js";
import { after, now } from "../core/pause.js";
import type { Attempt } from "./attempt.js";
import { DEFAULT_STOP_GRACE_SECONDS } from "./deferral.js";

/** How long a snoozed task waits before it runs again. */
const SNOOZE_SECONDS = 1;

/** @internal The options of a collector, with defaults applied. `wait` is in seconds. */
export interface Limits {
  readonly size: number;
  readonly wait: number;
  readonly calls: number;
}

/**
 * @internal Calls the collector's function, and returns a result or an Error for each value. The promise never rejects.
 */
export type RunCall = (values: unknown[], attempts: Attempt[], signal: AbortSignal) => Promise<unknown[]>;

/** An item that a handler has added, together with the state of the waiting handler. */
interface Item {
  readonly value: unknown;
  readonly attempt: Attempt | undefined;
  /**
   * The time at which the item stops waiting for its call to start. The item's task is then snoozed, and runs again
   * later.
   */
  readonly snoozeAt: number;
  /**
   * The time at which the item stops waiting for its result, so that its task does not time out. It applies only if the
   * task is on its last retry, and the item shares its call with other items.
   */
  readonly giveUpAt: number;
  /**
   * Ends the wait that `#awaitCallAfterTimeout` starts. The function is set only while a timed-out task waits for the
   * call.
   */
  endLateWait?: (() => void) | undefined;
  /** Gives the handler the item's result or Error. Later invocations do nothing. */
  readonly settle: (outcome: unknown) => void;
  /** The call that contains the item. The item moves to a new call if only a part of a pending call starts. */
  call: Call;
}

/**
 * A category of items that may share a call. The items of tasks on their last retry have one lane, and all other items
 * have another.
 */
interface Lane {
  /** The maximum number of items in a call that starts now. */
  size: number;
  /** The pending call to which the lane adds new items. */
  filling?: Call | undefined;
}

/** A group of items that are passed to the function together. The group does not change once the call has started. */
class Call {
  items: Item[] = [];
  /** Whether the call has finished gathering items, and starts as soon as the limit on running calls allows. */
  due = false;
  timerAt = Infinity;
  stopTimer: (() => void) | undefined;
  /** Aborts the signal of the function. The controller is undefined until the call starts. */
  controller: AbortController | undefined;
  /** The number of items whose handlers have not been stopped. The count is 0 until the call starts. */
  wanted = 0;
  /** Whether the call has taken too long and its items have been snoozed, so that its results are ignored. */
  givenUp = false;

  constructor(readonly lane: Lane) {}
}

/** @internal The pending and running calls of one collector. */
export class CollectorQueue {
  /** The calls that have not started, oldest first. */
  readonly #pending = new Set<Call>();
  readonly #regular: Lane;
  /**
   * The lane for the items of tasks that would become DEAD after another failure. When one of its calls fails or hangs,
   * the call size drops to 1, which isolates a bad item. The size doubles with each success, so that the backlog of an
   * outage is not processed item by item.
   */
  readonly #lastRetries: Lane = { size: 1 };
  /** The number of running calls for which at least one handler still waits. */
  #running = 0;
  /**
   * The async context in which the collector was created. The function runs in this context, and not in the context of
   * the handler that happens to fill a call.
   */
  readonly #context = new AsyncResource("TaskraftCollector");

  constructor(
    readonly limits: Limits,
    readonly run: RunCall,
  ) {
    this.#regular = { size: limits.size };
  }

  /** Adds an item to a pending call, and returns the item's result. */
  add(value: unknown, attempt: Attempt | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const isLastRetry = attempt !== undefined && attempt.failures > 0 && attempt.isLast;
      const lane = isLastRetry ? this.#lastRetries : this.#regular;
      const call = (lane.filling ??= this.#newCall(lane));
      const withdraw = (): void => this.#withdraw(item);
      let isSettled = false;
      const settle = (outcome: unknown): void => {
        if (isSettled) {
          return;
        }
        isSettled = true;
        attempt?.stopListeners?.delete(withdraw);
        const isLateSuccess = item.endLateWait !== undefined && !isError(outcome);
        item.endLateWait?.();
        item.endLateWait = undefined;
        if (!isLateSuccess && attempt?.stopping) {
          reject(new Stopped(attempt.stopping));
        } else {
          (isError(outcome) ? reject : resolve)(outcome);
        }
      };
      const time = now();
      const timeLeft = attempt ? attempt.deadline - time : Infinity;
      const item: Item = { value, attempt, snoozeAt: time + 0.5 * timeLeft, giveUpAt: time + 0.9 * timeLeft, settle, call };
      if (attempt) {
        attempt.stopListeners ??= new Set();
        attempt.stopListeners.add(withdraw);
      }
      call.items.push(item);
      const isOnlyTask = attempt !== undefined && (attempt.host.slots === undefined || attempt.assignment.runs_alone === true);
      this.#scheduleCheck(call, isOnlyTask ? time : item.snoozeAt);
      const isFull = call.items.length >= this.limits.size;
      if (isFull) {
        lane.filling = undefined;
      }
      if (isFull || isLastRetry) {
        call.due = true;
        this.#startDueCallsSoon();
      }
    });
  }

  #newCall(lane: Lane): Call {
    const call = new Call(lane);
    this.#pending.add(call);
    this.#scheduleCheck(call, now() + this.limits.wait);
    return call;
  }

  /**
   * Withdraws the item of a handler that has been stopped. If the call is pending, the item is removed from it. If the
   * call has started and all its handlers are now stopped, the call is aborted.
   */
  #withdraw(item: Item): void {
    const { call } = item;
    if (!call.controller) {
      this.#dropItem(call, item, undefined);
      return;
    }
    // The task keeps its slot and its keys for as long as the function may work on its item.
    const attempt = item.attempt!;
    if (attempt.stopReason === "timed_out") {
      this.#awaitCallAfterTimeout(item, attempt);
    }
    call.wanted--;
    if (call.wanted === 0) {
      this.#abort(call, new Stopped(attempt.stopReason!));
    }
  }

  /**
   * Lets a timed-out handler wait for its call without counting as hung. The call may hold database locks for all its
   * items, so a retry would time out on any worker.
   *
   * The wait ends after the queue's stop grace. The masters then retry the task anyway, so a longer wait would only
   * keep the slot from other tasks.
   */
  #awaitCallAfterTimeout(item: Item, attempt: Attempt): void {
    const disarm = after(seconds(attempt.assignment.stop_grace) || DEFAULT_STOP_GRACE_SECONDS, () => item.settle(new Stopped("timed_out")));
    attempt.awaitedCalls++;
    item.endLateWait = () => {
      disarm();
      attempt.awaitedCalls--;
    };
  }

  /** Aborts a started call whose results are no longer needed, and lets the next call start. */
  #abort(call: Call, reason: Error): void {
    call.wanted = 0;
    call.stopTimer?.();
    this.#running--;
    call.controller!.abort(reason);
    this.#startDueCallsSoon();
  }

  /**
   * Gives up on a slow call with several tasks that are on their last retry, so that those tasks do not become DEAD.
   * The tasks are snoozed, and the call is aborted without waiting for the function, which may hang.
   *
   * This must happen before the tasks time out, because the masters count a timeout as a failure whatever the handler
   * reports afterwards.
   */
  #snoozeAndAbort(call: Call): void {
    const snooze = new Snooze(SNOOZE_SECONDS, "a call with several last retries is too slow");
    call.givenUp = true;
    this.#lastRetries.size = 1;
    call.items.forEach((item) => item.settle(snooze));
    this.#abort(call, new Stopped("timed_out"));
  }

  #scheduleCheck(call: Call, at: number): void {
    if (at < call.timerAt) {
      call.stopTimer?.();
      call.timerAt = at;
      call.stopTimer = after(at - now(), () => this.#startOrSnooze(call));
    }
  }

  /**
   * Marks a call as due, and tries to start it. If the limit on running calls prevents the start, the items that cannot
   * wait any longer are snoozed.
   */
  #startOrSnooze(call: Call): void {
    call.timerAt = Infinity;
    call.due = true;
    this.#startDueCalls();
    if (call.controller) {
      return;
    }
    for (const item of call.items) {
      if (item.snoozeAt <= now()) {
        this.#dropItem(call, item, new Snooze(SNOOZE_SECONDS, "the collector is busy with other calls"));
      } else {
        this.#scheduleCheck(call, item.snoozeAt);
      }
    }
  }

  #dropItem(call: Call, item: Item, outcome: Error | undefined): void {
    call.items = call.items.filter((other) => other !== item);
    item.settle(outcome);
    if (call.items.length === 0) {
      this.#removePending(call);
    }
  }

  #removePending(call: Call): void {
    this.#pending.delete(call);
    if (call.lane.filling === call) {
      call.lane.filling = undefined;
    }
    call.stopTimer?.();
  }

  /**
   * Starts the due calls in a later turn of the event loop. If the function started on the stack of a handler, its
   * promises would count as I/O of that handler's workflow.
   */
  #startDueCallsSoon(): void {
    setImmediate(() => this.#startDueCalls());
  }

  #startDueCalls(): void {
    while (this.#running < this.limits.calls) {
      const pending = [...this.#pending].find((call) => call.due);
      if (!pending) {
        return;
      }
      void this.#context.runInAsyncScope(() => this.#runCall(this.#takeCall(pending)));
    }
  }

  /**
   * Returns the call to start for a pending call. If the pending call has more items than its lane now allows, the
   * oldest items move to a new call, and the rest stay pending.
   */
  #takeCall(pending: Call): Call {
    const { size } = pending.lane;
    if (pending.items.length <= size) {
      this.#removePending(pending);
      return pending;
    }
    const call = new Call(pending.lane);
    call.items = pending.items.splice(0, size);
    for (const item of call.items) {
      item.call = call;
    }
    return call;
  }

  async #runCall(call: Call): Promise<void> {
    const { items } = call;
    this.#running++;
    call.wanted = items.length;
    call.controller = new AbortController();
    const attempts = items.map((item) => item.attempt).filter((attempt) => attempt !== undefined);
    if (call.lane === this.#lastRetries && items.length > 1) {
      const giveUpAt = items.reduce((first, item) => Math.min(first, item.giveUpAt), Infinity);
      call.stopTimer = after(giveUpAt - now(), () => this.#snoozeAndAbort(call));
    }
    const returned = await this.run(items.map((item) => item.value), attempts, call.controller.signal);
    call.stopTimer?.();
    if (call.givenUp) {
      return;
    }
    const outcomes = call.lane === this.#lastRetries ? this.#finishLastRetries(items, returned) : returned;
    items.forEach((item, i) => item.settle(outcomes[i]));
    if (call.wanted > 0) {
      this.#running--;
      this.#startDueCalls();
    }
  }

  /**
   * Handles the outcomes of a call whose tasks are on their last retry, and returns the outcomes for the handlers. The
   * size of later calls is adapted to the outcomes. If the call had several items and all have failed, a single bad
   * item may be the cause. Their retryable errors are then replaced by `Snooze`, so that the tasks run again.
   */
  #finishLastRetries(items: Item[], outcomes: unknown[]): unknown[] {
    const lane = this.#lastRetries;
    if (outcomes.findIndex((outcome) => !isError(outcome)) >= 0) {
      lane.size = Math.min(2 * lane.size, this.limits.size);
      return outcomes;
    }
    lane.size = 1;
    if (outcomes.length === 1) {
      return outcomes;
    }
    return outcomes.map((outcome, i) => {
      const intention = intentionIn(items[i]!.attempt!.applyRetryRules(outcome));
      // A `Permanent` always concerns only its own item.
      const keepsOutcome = intention instanceof Snooze || intention instanceof Permanent;
      return keepsOutcome ? outcome : new Snooze(SNOOZE_SECONDS, "a call with several last retries failed");
    });
  }
}
