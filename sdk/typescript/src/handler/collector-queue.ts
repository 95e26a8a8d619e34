/** Grouping the items of a collector into calls, and deciding when each call starts. */

import { AsyncResource } from "node:async_hooks";
import { setImmediate } from "node:timers";

import { isError } from "../core/describe.js";
import { Snooze, Stopped } from "../core/errors.js";
import { intentionIn } from "../core/intentions.js";
import { after, now } from "../core/pause.js";
import type { Attempt } from "./attempt.js";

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
  /** Ends the handler's wait with a result or an Error. */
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

  constructor(readonly lane: Lane) {}
}

/** @internal The calls of one collector. */
export class CollectorQueue {
  readonly #pending = new Set<Call>(); // the oldest first
  readonly #regular: Lane;
  /**
   * For the items whose tasks would die of a failure. Its size drops to 1 when one of its calls fails, which singles out
   * a bad item. It doubles with each success, so that the backlog of an outage is not processed one item at a time.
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
      const call = (lane.filling ??= this.#newCall(lane, attempt));
      const withdraw = (): void => this.#withdraw(item);
      const settle = (outcome: unknown): void => {
        attempt?.stopListeners?.delete(withdraw);
        if (attempt?.stopping) {
          reject(new Stopped(attempt.stopping));
        } else {
          (isError(outcome) ? reject : resolve)(outcome);
        }
      };
      const item: Item = { value, attempt, snoozeAt: attempt ? (now() + attempt.deadline) / 2 : Infinity, settle, call };
      if (attempt) {
        attempt.stopListeners ??= new Set();
        attempt.stopListeners.add(withdraw);
      }
      call.items.push(item);
      this.#scheduleCheck(call, item.snoozeAt);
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

  #newCall(lane: Lane, attempt: Attempt | undefined): Call {
    const call = new Call(lane);
    this.#pending.add(call);
    const isOnlyTask = attempt !== undefined && attempt.host.slots === undefined;
    this.#scheduleCheck(call, now() + (isOnlyTask ? 0 : this.limits.wait));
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
    call.wanted--;
    if (call.wanted === 0) {
      this.#running--;
      call.controller.abort(new Stopped(item.attempt!.stopping!));
      this.#startDueCallsSoon();
    }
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
    const returned = await this.run(items.map((item) => item.value), attempts, call.controller.signal);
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
    return outcomes.map((outcome) => (intentionIn(outcome) instanceof Snooze ? outcome : new Snooze(SNOOZE, "a call with several last retries failed")));
  }
}
