/**
 * This module distinguishes a forgotten branch, such as an async callback of `forEach`, from the loser of a race.
 *
 * A branch is an async function that runs concurrently with the rest of the handler. A branch is floating if nothing
 * awaits its promise. Floating is not a mistake if the branch reports to the handler in another way, as in a
 * hand-written race or a concurrency limiter. A floating branch therefore counts as forgotten only if the handler
 * cannot have waited for it.
 */

import { nextTick } from "node:process";

import { enteredFunctions, mayHaveMissedFunctions, type Trace } from "./promises.js";
import { Durable } from "./wait.js";

const isFloating = (trace: Trace): boolean => !trace.settled && !trace.subscribed;

/** @internal Tracks the async functions whose first action is a step or a wait, for one run of a handler. */
export class Branches {
  /** Maps each unfinished step or wait to the async functions that have called it as their first action. */
  readonly #entered = new Map<Durable<unknown>, Trace[]>();
  /**
   * The operations in `#entered` that cannot have lost a hand-written race. Such a race needs `then` or a combinator
   * like `Promise.race`. The set is therefore cleared whenever an operation that was used in that way finishes.
   */
  readonly #neverRaced = new Set<Durable<unknown>>();
  /**
   * The steps and sagas in `#entered` that have just started, each with its description. The map is cleared as soon as
   * a result or other I/O can arrive.
   */
  readonly #newWork = new Map<Durable<unknown>, string>();
  /**
   * Whether a floating branch (an async function that nothing awaits) has received a result. The branch may then have
   * woken the handler or started other branches, so no branch counts as forgotten.
   */
  #hasAdvanced = false;

  /**
   * Creates the promise for a new operation of the handler, and records the async functions that have just been called
   * and have awaited nothing yet. Each of those functions may be a branch.
   */
  begin(): Durable<unknown> {
    const entered = enteredFunctions();
    const isUntraced = mayHaveMissedFunctions();
    const promise = Durable.make();
    promise.isUntraced = isUntraced;
    if (entered.length > 0) {
      this.#entered.set(promise, entered);
      this.#neverRaced.add(promise);
    }
    return promise;
  }

  /** Records that an operation is a step or a saga, so that `forgottenWork` can report it. */
  noteWork(promise: Durable<unknown>, description: string): void {
    if (!this.#entered.has(promise)) {
      return;
    }
    if (this.#newWork.size === 0) {
      queueMicrotask(() => nextTick(() => this.#newWork.clear()));
    }
    this.#newWork.set(promise, description);
  }

  /** Records that an operation has finished. The caller must call this before the handler gets the outcome. */
  noteOutcome(promise: Durable<unknown>): void {
    if (this.#entered.size === 0) {
      return;
    }
    const mayBeSibling = promise.isUntraced
      && this.#entered.keys().some((other) => !this.#newWork.has(other) && this.#isInFloatingBranch(other));
    this.#hasAdvanced ||= mayBeSibling || this.#isInFloatingBranch(promise);
    if (promise.hasFollowers) {
      this.#neverRaced.clear();
    }
    this.forget(promise);
  }

  /** Stops tracking an operation that has finished, or that the handler has cancelled. */
  forget(promise: Durable<unknown>): void {
    this.#entered.delete(promise);
    promise.isUntraced = false;
    this.#neverRaced.delete(promise);
    this.#newWork.delete(promise);
  }

  /**
   * Whether the handler seems to have forgotten an `await`. That is the case if an async function that nothing awaits
   * is still in a step or a wait, and cannot be the loser of a hand-written race.
   */
  get isAnyForgotten(): boolean {
    return !this.#hasAdvanced && [...this.#neverRaced].some((promise) => this.#isInFloatingBranch(promise));
  }

  /** Whether the running code has started a step or a saga in an async function that nothing awaits yet. */
  get hasFloatingWork(): boolean {
    return this.#newWork.size > 0 && this.#newWork.keys().some((promise) => this.#isInFloatingBranch(promise));
  }

  /**
   * Describes the steps and sagas that the handler has probably forgotten to await. They were started since the handler
   * last waited for anything, in async functions that nothing awaits.
   */
  forgottenWork(): string[] {
    const isForgotten = (promise: Durable<unknown>): boolean => this.#isInFloatingBranch(promise) && promise.awaited && !promise.lost;
    return this.#hasAdvanced ? [] : [...this.#newWork].filter(([promise]) => isForgotten(promise)).map(([, description]) => description);
  }

  #isInFloatingBranch(promise: Durable<unknown>): boolean {
    return this.#entered.get(promise)?.some(isFloating) === true;
  }
}
