/**
 * This module tracks the promise that a combinator, such as `Promise.all`, returns for steps and waits. That promise
 * can itself lose a race, as in `race([all([a, b]), c])`, and its members are then no longer awaited.
 */

import { combinator, type Trace, traceOf } from "./promises.js";

/** The longest chain of derived promises that is tracked. A longer chain counts as awaited. */
const MAX_DEPTH = 32;

const followed = new WeakMap<object, Combined>();

/** A promise that a combinator depends on. */
interface Member {
  /** Is called when the handler may have started to await the member again. */
  changed(): void;
  /** Is called when the combinator has settled. `Trace.onSettled` explains the argument. */
  raceEnded(isReplayable: boolean): void;
}

/**
 * The tracking state for the promise of a combinator such as `Promise.race`, or for a promise derived from it with
 * `then`.
 */
export class Combined {
  readonly #members: Member[] = [];
  readonly #followers: Combined[] = [];
  #awaited = false;
  #constructorWasRead = false;
  #subscribing = false;

  /**
   * The prototype that tracked promises get. It distinguishes `await` from a combinator in the same way as `Durable`
   * does.
   */
  static readonly #prototype: object = Object.create(Promise.prototype, {
    constructor: {
      get(this: object) {
        const self = followed.get(this);
        if (self && !self.#subscribing) {
          self.changed();
          self.#awaited ||= self.#constructorWasRead;
          self.#constructorWasRead = true;
        }
        return Promise;
      },
    },
    // oxlint-disable-next-line unicorn/no-thenable
    then: this.#wrapMethod("then"),
    finally: this.#wrapMethod("finally"),
  });

  private constructor(
    readonly trace: Trace,
    readonly depth: number,
  ) {
    trace.onSettled = (isReplayable) => this.#members.forEach((member) => member.raceEnded(isReplayable));
  }

  /**
   * Starts to track `promise` as depending on `member`. Returns undefined if there is no promise, or the chain is too
   * long.
   */
  static of(promise: object | undefined, member: Member, depth = 0): Combined | undefined {
    if (!promise || depth > MAX_DEPTH) {
      return undefined;
    }
    const self = followed.get(promise) ?? new Combined(traceOf(promise), depth);
    followed.set(promise, self);
    if (Object.getPrototypeOf(promise) === Promise.prototype) {
      Reflect.setPrototypeOf(promise, Combined.#prototype);
    }
    self.#members.push(member);
    return self;
  }

  static #wrapMethod(name: "then" | "finally"): PropertyDescriptor {
    function value(this: object, ...callbacks: unknown[]): object {
      const self = followed.get(this);
      const subscribe = (): object => Reflect.apply(Promise.prototype[name], this, callbacks);
      return !self || self.#subscribing || self.trace.settled ? subscribe() : self.#follow(subscribe, isResolver(callbacks[0]));
    }
    return { value, writable: true, configurable: true };
  }

  /**
   * Whether the promise no longer waits for its members. Either the promise has settled, or it is used only in races
   * that are already over.
   */
  get over(): boolean {
    return this.trace.settled
      || (!this.#awaited && !this.#constructorWasRead && this.#followers.length > 0 && !this.#followers.findLast((next) => !next.over));
  }

  changed(): void {
    if (this.#followers.length > 0 && !this.trace.settled) {
      this.#members.forEach((member) => member.changed());
    }
  }

  raceEnded(isReplayable: boolean): void {
    if (!this.trace.settled) {
      this.#members.forEach((member) => member.raceEnded(isReplayable));
    }
  }

  #follow(subscribe: () => object, resolves: boolean): object {
    const outer = resolves && this.#constructorWasRead ? combinator() : undefined;
    this.changed();
    this.#constructorWasRead &&= !resolves;
    this.#subscribing = true;
    const derived = subscribe();
    this.#subscribing = false;
    const next = Combined.of(resolves ? outer : derived, this, this.depth + 1);
    if (next && next.trace.serial > this.trace.serial) {
      this.#followers.push(next);
    } else {
      this.#awaited = true;
    }
    return derived;
  }
}

/**
 * Reports whether a value looks like one of the nameless built-in functions with which JavaScript resolves a promise.
 */
export function isResolver(value: unknown): value is (value: any) => any {
  return typeof value === "function" && value.name === "" && Function.prototype.toString.call(value).includes("[native code]");
}
