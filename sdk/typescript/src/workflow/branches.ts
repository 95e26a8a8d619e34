/**
 * Telling a floating branch, such as an async callback of `forEach`, from the loser of a race.
 *
 * A branch floats if nothing awaits its async function. That is no mistake if the branch reports to the handler in another
 * way, as in a hand-written race or a limiter. So a branch counts as forgotten only if the handler cannot have waited for it.
 */

import { nextTick } from "node:process";

import { enteredFunctions, mayHaveMissedFunctions, type Trace } from "./promises.js";
import { Durable } from "./wait.js";

const isFloating = (trace: Trace): boolean => !trace.settled && !trace.subscribed;

/** @internal The async functions of one run of a handler that have begun with a step or a wait. */
export class Branches {
  /** By unfinished operation: the async functions that have begun with it. */
  readonly #entered = new Map<Durable<unknown>, Trace[]>();
  /** The operations of `#entered` during which the handler has only awaited steps and waits directly. */
  readonly #unwatched = new Set<Durable<unknown>>();
  /** The steps and sagas of `#entered` that no result and no I/O has followed, with their descriptions. */
  readonly #newWork = new Map<Durable<unknown>, string>();
  /** Whether a floating branch has got a result. It may have woken the handler, or started other branches. */
  #hasAdvanced = false;

  /** Returns the promise for an operation of the handler, and notes the functions that begin with it. */
  begin(): Durable<unknown> {
    const entered = enteredFunctions();
    const isUntraced = mayHaveMissedFunctions();
    const promise = Durable.make();
    promise.isUntraced = isUntraced;
    if (entered.length > 0) {
      this.#entered.set(promise, entered);
      this.#unwatched.add(promise);
    }
    return promise;
  }

  /** Notes that an operation is a step or a saga. */
  noteWork(promise: Durable<unknown>, description: string): void {
    if (!this.#entered.has(promise)) {
      return;
    }
    if (this.#newWork.size === 0) {
      queueMicrotask(() => nextTick(() => this.#newWork.clear()));
    }
    this.#newWork.set(promise, description);
  }

  /** Is called before the handler gets an operation's outcome. */
  noteOutcome(promise: Durable<unknown>): void {
    if (this.#entered.size === 0) {
      return;
    }
    const mayBeSibling = promise.isUntraced && this.#entered.keys().some((other) => !this.#newWork.has(other) && this.#floats(other));
    this.#hasAdvanced ||= mayBeSibling || this.#floats(promise);
    if (promise.hasFollowers) {
      this.#unwatched.clear();
    }
    this.forget(promise);
  }

  /** Forgets an operation that has ended, or that the handler has given up. */
  forget(promise: Durable<unknown>): void {
    this.#entered.delete(promise);
    promise.isUntraced = false;
    this.#unwatched.delete(promise);
    this.#newWork.delete(promise);
  }

  /** Whether a floating branch is still waiting, and cannot have lost a hand-written race. */
  get isAnyForgotten(): boolean {
    return !this.#hasAdvanced && [...this.#unwatched].some((promise) => this.#floats(promise));
  }

  /** Whether the running code has started a step or a saga in a function that nothing awaits so far. */
  get hasFloatingWork(): boolean {
    return this.#newWork.size > 0 && this.#newWork.keys().some((promise) => this.#floats(promise));
  }

  /** Describes the steps and sagas of the floating branches after whose start the handler has not waited for anything. */
  forgottenWork(): string[] {
    const isForgotten = (promise: Durable<unknown>): boolean => this.#floats(promise) && promise.awaited && !promise.lost;
    return this.#hasAdvanced ? [] : [...this.#newWork].filter(([promise]) => isForgotten(promise)).map(([, description]) => description);
  }

  #floats(promise: Durable<unknown>): boolean {
    return this.#entered.get(promise)?.some(isFloating) === true;
  }
}
