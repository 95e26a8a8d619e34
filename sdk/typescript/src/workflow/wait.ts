/**
 * This module defines the promise of a step or a durable wait. That promise tracks whether the handler still awaits it.
 */

import { Combined, isResolver } from "./combined.js";
import { combinator, noteDurableTurn, own, unobserved } from "./promises.js";
import { expectRejection } from "./rejections.js";
import type { Block } from "./saga-block.js";

/**
 * The promise of a durable wait, such as a sleep, a signal, a child task or a saga. It is an ordinary promise with an
 * additional method `cancel`.
 */
export interface Wait<T> extends Promise<T> {
  /**
   * Cancels the wait, together with any child tasks that it has started. A cancelled saga runs its compensations. The
   * promise of a cancelled wait never settles.
   */
  cancel(): void;
}

/**
 * The promises in one `await`, `return`, `Promise.race` or `Promise.any`. They are recognized by their shared resolve
 * function.
 */
interface Group {
  /** Whether a step or a wait in the group has decided the group's outcome. */
  decided: boolean;
  combined: Combined | undefined;
  reject: unknown;
  members: number;
  /** Whether the group is a `Promise.any`, which continues after a member rejects. */
  any: boolean;
}

const groups = new WeakMap<object, Group>();

const doNothing = (): void => undefined;

const isOver = ({ decided, combined }: Group): boolean => decided || combined?.over === true;

/**
 * @internal The promise of a step or a wait. It observes its subscribers, to know whether it is awaited or has lost a
 * race.
 */
export class Durable<T> extends Promise<T> implements Wait<T> {
  resolve!: (value: T) => void;
  reject!: (error: unknown) => void;
  cancel: () => void = doNothing;
  /**
   * Cancels the operation because its saga is about to compensate. Does nothing if the history has the operation's
   * result.
   */
  abandon: () => void = doNothing;
  /** The block of the saga in which the operation was started, if any. */
  block: Block | undefined;
  /** The highest position whose result the handler had received when this promise's last race ended. */
  lostAt = -1;
  /**
   * Whether the promise hooks may have been off when the operation's caller began. It is then unknown whether anything
   * awaits that caller.
   */
  isUntraced = false;
  /** Is called when the handler may have started to await this promise. */
  changed: () => void = doNothing;
  /** Is called when a combinator that depends on this promise has settled. `Trace.onSettled` explains the argument. */
  raceEnded: (isReplayable: boolean) => void = doNothing;
  /**
   * The groups and derived promises that depend on this promise, newest last. If a loop passes this promise to one race
   * after another, all of those races but the newest have already ended.
   */
  readonly #followers: (Group | Durable<unknown>)[] = [];
  #awaited = false;
  #constructorWasRead = false;
  #subscribing = false;
  #isSilenced = false;

  static {
    // Both `await` and the combinators first read a promise's `constructor`. If the getter returns `Promise`, `await`
    // does not call `then`. The combinators then call `then` directly, with resolve functions that reveal which
    // promises belong together. A read without a following `then` is therefore an `await`.
    Object.defineProperty(this.prototype, "constructor", {
      get(this: object) {
        if (#constructorWasRead in this && !this.#subscribing) {
          this.#awaited ||= this.#constructorWasRead;
          this.#constructorWasRead = true;
          this.changed();
        }
        return Promise;
      },
    });
  }

  /**
   * Creates a pending promise. If `quiet` is true, its rejection does not count as unhandled, because the handler may
   * await it later.
   */
  static make<T>(quiet = true): Durable<T> {
    return unobserved(() => {
      let settle!: Pick<Durable<T>, "resolve" | "reject">;
      const made = Object.assign(new Durable<T>((resolve, reject) => (settle = { resolve, reject })), settle);
      if (quiet) {
        made.silence();
      }
      return own(made);
    });
  }

  /** Whether anything still depends on this promise. A race that is over does not count. */
  get awaited(): boolean {
    const wants = (next: Group | Durable<unknown>): boolean => (#followers in next ? next.awaited || next.#followers.length === 0 : !isOver(next));
    return this.#awaited || this.#constructorWasRead || this.#followers.findLast(wants) !== undefined;
  }

  /** Whether this promise has been passed to a combinator, or its `then` has been called. */
  get hasFollowers(): boolean {
    return this.#followers.length > 0;
  }

  /** Whether the handler has attached a callback to this promise with `then`, `catch` or `finally`. */
  get hasCallback(): boolean {
    return this.#followers.some((next) => #followers in next);
  }

  /** Whether this promise has been in a race that is now over. */
  get lost(): boolean {
    return this.#followers.some((next) => (#followers in next ? next.lost : isOver(next)));
  }

  /** Whether this promise has lost a race, and nothing else depends on it. */
  get abandoned(): boolean {
    return this.lost && !this.awaited;
  }

  /**
   * Whether this promise has lost a `Promise.race` or `Promise.any` to another step or wait, and is not awaited
   * elsewhere.
   */
  get beaten(): boolean {
    const isBeatenIn = (next: Group | Durable<unknown>): boolean => (#followers in next ? next.beaten : next.members > 1 && next.decided);
    return this.#followers.some(isBeatenIn) && !this.awaited;
  }

  /** Whether this promise has been in a `Promise.any` that a step or a wait has won. */
  get outdone(): boolean {
    return this.#followers.some((next) => (#followers in next ? next.outdone : next.any && next.decided));
  }

  /** Whether another promise has been resolved with this promise, as happens in a concurrency limiter. */
  get forwarded(): boolean {
    return this.#followers.some((next) => !(#followers in next) && !next.combined && next.members === 1);
  }

  /** Rejects this promise. The rejection does not end the process, even if the handler no longer awaits the branch. */
  fail(error: unknown): void {
    queueMicrotask(() => {
      expectRejection(error);
      this.reject(error);
    });
  }

  /** Resolves once something depends on this promise. */
  wanted(): Promise<void> {
    return new Promise((resolve) => {
      this.changed = () => queueMicrotask(() => this.awaited && resolve());
      this.changed();
    });
  }

  // oxlint-disable-next-line unicorn/no-thenable
  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: any) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.changed();
    if (!isResolver(fulfilled)) {
      const next = Durable.make<A | B>(false);
      this.#followers.push(next as Durable<unknown>);
      next.changed = () => void (next.#followers.length > 0 && this.changed());
      next.raceEnded = (isReplayable) => this.raceEnded(isReplayable);
      const passOn = (error: unknown): never => {
        if (this.#isSilenced) {
          next.silence();
        }
        throw error;
      };
      const derived = this.#subscribe(fulfilled, rejected ?? passOn);
      void unobserved(() => derived.then(next.resolve, next.reject));
      return next;
    }
    const combined = this.#constructorWasRead ? Combined.of(combinator(), this) : undefined;
    if (combined) {
      noteDurableTurn(); // a member that has already settled decides the race in every replay
    }
    const group = groups.get(fulfilled) ?? { decided: false, combined, reject: rejected, members: 0, any: false };
    groups.set(fulfilled, group);
    group.members++;
    group.any ||= group.reject !== rejected;
    this.#constructorWasRead = false;
    this.#followers.push(group);
    void unobserved(() =>
      this.#subscribe(
        () => (group.decided = true),
        () => (group.decided ||= group.members > 1 && !group.any),
      ),
    );
    return this.#subscribe(fulfilled, rejected);
  }

  override finally(last?: (() => void) | null): Promise<T> {
    return this.then(
      async (value) => (await last?.(), value),
      async (error) => (await last?.(), Promise.reject(error)),
    );
  }

  /** Keeps a rejection of this promise from counting as unhandled. */
  silence(): void {
    this.#isSilenced = true;
    void unobserved(() => this.#subscribe(undefined, doNothing));
  }

  #subscribe<A, B>(fulfilled?: ((value: T) => A | PromiseLike<A>) | null, rejected?: ((error: any) => B | PromiseLike<B>) | null): Promise<A | B> {
    this.#subscribing = true;
    try {
      return super.then(fulfilled, rejected);
    } finally {
      this.#subscribing = false;
    }
  }
}

/** @internal Returns a promise that never settles. */
export const never = (): Promise<never> => new Promise(() => undefined);
