/** Following the promise of a combinator over waits, because it can lose a race itself: `race([all([a, b]), c])`. */

import { combinator, type Trace, traceOf } from "./promises.js";

/** Longer chains of promises count as awaited. */
const MAX_DEPTH = 32;

const followed = new WeakMap<object, Combined>();

/** A promise that a combinator depends on. */
interface Member {
  /** The handler may await it again. */
  changed(): void;
  /** The combinator has settled. See Trace.onSettled. */
  raceEnded(isReplayable: boolean): void;
}

/** The promise of a combinator such as Promise.race, or a promise that `then` has derived from it. */
export class Combined {
  readonly #members: Member[] = [];
  readonly #followers: Combined[] = [];
  #awaited = false;
  #lookedUp = false;
  #subscribing = false;

  /** Tells `await` from the combinators as Durable does. */
  static readonly #prototype: object = Object.create(Promise.prototype, {
    constructor: {
      get(this: object) {
        const self = followed.get(this);
        if (self && !self.#subscribing) {
          self.changed();
          self.#awaited ||= self.#lookedUp;
          self.#lookedUp = true;
        }
        return Promise;
      },
    },
    // oxlint-disable-next-line unicorn/no-thenable
    then: this.#method("then"),
    finally: this.#method("finally"),
  });

  private constructor(
    readonly trace: Trace,
    readonly depth: number,
  ) {
    trace.onSettled = (isReplayable) => this.#members.forEach((member) => member.raceEnded(isReplayable));
  }

  /** Follows a promise that depends on a member. */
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

  static #method(name: "then" | "finally"): PropertyDescriptor {
    function value(this: object, ...callbacks: unknown[]): object {
      const self = followed.get(this);
      const subscribe = (): object => Reflect.apply(Promise.prototype[name], this, callbacks);
      return !self || self.#subscribing || self.trace.settled ? subscribe() : self.#follow(subscribe, isResolver(callbacks[0]));
    }
    return { value, writable: true, configurable: true };
  }

  /** Whether it has settled, or only races that are over depend on it. */
  get over(): boolean {
    return this.trace.settled || (!this.#awaited && !this.#lookedUp && this.#followers.length > 0 && !this.#followers.findLast((next) => !next.over));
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
    const outer = resolves && this.#lookedUp ? combinator() : undefined;
    this.changed();
    this.#lookedUp &&= !resolves;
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

/** Recognises the nameless built-in functions with which the language resolves a promise. */
export function isResolver(value: unknown): value is (value: any) => any {
  return typeof value === "function" && value.name === "" && Function.prototype.toString.call(value).includes("[native code]");
}
