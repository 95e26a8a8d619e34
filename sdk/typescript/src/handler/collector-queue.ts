/** Grouping the items of a collector into calls, and deciding when each call starts. */

import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers";

import { isError } from "../core/describe.js";
import { seconds } from "../core/durations.js";
import { Permanent, Snooze, Stopped } from "../core/errors.js";
import { intentionIn } from "../core/intentions.js";
import { after, now } from "../core/pause.js";
import type { Attempt } from "./attempt.js";
import { LONGEST_STOP } from "./deferral.js";

const SNOOZE = 1; // seconds

/** @internal The options of a collector. `wait` is in seconds. */
export interface Limits {
  readonly size: number;
  readonly wait: number;
  readonly calls: number;
}

/** @internal Calls the function, and returns a result or an Error for each value. It never rejects. */
export type RunCall = (values: unknown[], attempts: Attempt[], signal: AbortSignal) => Promise<unknown[]>;

/** One item, with the state of the handler that waits for it. */
interface Item {
  readonly value: unknown;
  readonly attempt: Attempt | undefined;
  /** When the item stops waiting for its call to start. */
  readonly snoozeAt: number;
  /** When a last retry stops waiting for a shared call. */
  readonly giveUpAt: number;
  /** Set while its task has timed out during its call, and waits for the function. */
  endLateWait?: (() => void) | undefined;
  /** Ends the handler's wait with a result or an Error. Only the first call counts. */
  readonly settle: (outcome: unknown) => void;
  /** The call that has the item. It changes if only a part of a pending call starts. */
  call: Call;
}

/** Fills calls with the items that may share one. */
interface Lane {
  /** The most items with which a call starts. */
  size: number;
  /** The pending call that takes new items. */
  filling?: Call | undefined;
}

/** Items that are passed to the function together. They do not change once the call has started. */
class Call {
  items: Item[] = [];
  /** Whether it starts as soon as the limit of running calls allows. */
  due = false;
  timerAt = Infinity;
  stopTimer: (() => void) | undefined;
  /** Set when it starts. */
  controller: AbortController | undefined;
  /** Once it has started, the number of items whose handlers have not been stopped. */
  wanted = 0;
  /** Whether its items have been snoozed. */
  givenUp = false;

  constructor(readonly lane: Lane) {}
}

/** @internal The calls of one collector. */
export class CollectorQueue {
  readonly #pending = new Set<Call>(); // the oldest first
  readonly #regular: Lane;
  /**
   * For the items whose tasks would die of a failure. Its size drops to 1 when one of its calls fails or hangs, which
   * singles out a bad item. It doubles with each success, so that the backlog of an outage is not processed item by item.
   */
  readonly #lastRetries: Lane = { size: 1 };
  /** How many started calls some handler still wants. */
  #running = 0;
  /** The function runs in the async context of the collector's creation, not in that of the handler that fills a call. */
  readonly #context = new AsyncResource("TaskraftCollector");

  constructor(
    readonly limits: Limits,
    readonly run: RunCall,
  ) {
    this.#regular = { size: limits.size };
  }

  /** Puts an item into a pending call, and returns its result. */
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

  /** Drops the item of a stopped handler if its call has not started, and aborts a call that no handler wants. */
  #withdraw(item: Item): void {
    const { call } = item;
    if (!call.controller) {
      this.#dropItem(call, item, undefined);
      return;
    }
    // The task keeps its slot and its keys for as long as the function may work on its item.
    const attempt = item.attempt!;
    if (attempt.stopReason === "timed_out") {
      this.#outlastTimeout(item, attempt);
    }
    call.wanted--;
    if (call.wanted === 0) {
      this.#abort(call, new Stopped(attempt.stopReason!));
    }
  }

  /**
   * Keeps a handler from counting as hung while it waits for its call. The call may hold the locks of all its items, so their
   * retries would time out on any worker. Once the masters retry the task anyway, waiting would only keep its slot from other tasks.
   */
  #outlastTimeout(item: Item, attempt: Attempt): void {
    const disarm = after(seconds(attempt.assignment.stop_grace) || LONGEST_STOP, () => item.settle(new Stopped("timed_out")));
    attempt.awaitedCalls++;
    item.endLateWait = () => {
      disarm();
      attempt.awaitedCalls--;
    };
  }

  /** Aborts a started call that no handler wants any more, and lets the next call start. */
  #abort(call: Call, reason: Error): void {
    call.wanted = 0;
    call.stopTimer?.();
    this.#running--;
    call.controller!.abort(reason);
    this.#startDueCallsSoon();
  }

  /**
   * Snoozes the last retries of a shared call, without waiting for its function, which may hang. That has to precede
   * their timeouts, which the masters count as failures whatever a handler reports afterwards.
   */
  #giveUp(call: Call): void {
    const snooze = new Snooze(SNOOZE, "a call with several last retries is too slow");
    call.givenUp = true;
    this.#lastRetries.size = 1;
    call.items.forEach((item) => item.settle(snooze));
    this.#abort(call, new Stopped("timed_out"));
  }

  #scheduleCheck(call: Call, at: number): void {
    if (at < call.timerAt) {
      call.stopTimer?.();
      call.timerAt = at;
      call.stopTimer = after(at - now(), () => this.#check(call));
    }
  }

  /** Starts a call whose wait is over. If other calls prevent that, it snoozes the items that cannot wait any longer. */
  #check(call: Call): void {
    call.timerAt = Infinity;
    call.due = true;
    this.#startDueCalls();
    if (call.controller) {
      return;
    }
    for (const item of call.items) {
      if (item.snoozeAt <= now()) {
        this.#dropItem(call, item, new Snooze(SNOOZE, "the collector is busy with other calls"));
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

  /** A function that starts on a handler's stack would count as that workflow's I/O. */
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

  /** Returns a call with as many of a pending call's items as its lane now allows. The other items stay pending. */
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
      call.stopTimer = after(giveUpAt - now(), () => this.#giveUp(call));
    }
    const returned = await this.run(items.map((item) => item.value), attempts, call.controller.signal);
    call.stopTimer?.();
    if (call.givenUp) {
      return;
    }
    const outcomes = call.lane === this.#lastRetries ? this.#finishLastRetries(returned) : returned;
    items.forEach((item, i) => item.settle(outcomes[i]));
    if (call.wanted > 0) {
      this.#running--;
      this.#startDueCalls();
    }
  }

  /** Adapts the size of that lane to the outcomes of one of its calls. If all of several items have failed, it snoozes them. */
  #finishLastRetries(outcomes: unknown[]): unknown[] {
    const lane = this.#lastRetries;
    if (outcomes.findIndex((outcome) => !isError(outcome)) >= 0) {
      lane.size = Math.min(2 * lane.size, this.limits.size);
      return outcomes;
    }
    lane.size = 1;
    if (outcomes.length === 1) {
      return outcomes;
    }
    return outcomes.map((outcome) => {
      const intention = intentionIn(outcome);
      const isKept = intention instanceof Snooze || intention instanceof Permanent; // a Permanent is always an item's own
      return isKept ? outcome : new Snooze(SNOOZE, "a call with several last retries failed");
    });
  }
}
