/** The promise of a step or a durable wait, which knows whether the handler still awaits it. */

import { Combined, isResolver } from "./combined.js";
import { combinator, noteDurableTurn, own, unobserved } from "./promises.js";
import { expectRejection } from "./rejections.js";
import type { Block } from "./saga-block.js";

/** A durable wait. It is an ordinary promise that can also be given up. */
export interface Wait<T> extends Promise<T> {
  /** Gives the wait up, and cancels its child tasks. A saga compensates. The promise then never settles. */
  cancel(): void;
}

/** The promises of one `await`, `return`, Promise.race or Promise.any: they share a function that resolves. */
interface Group {
  /** One of its durable members has decided it. */
  decided: boolean;
  combined: Combined | undefined;
  reject: unknown;
  members: number;
  /** Promise.any continues after a rejection. */
  any: boolean;
}

const groups = new WeakMap<object, Group>();

const isOver = ({ decided, combined }: Group): boolean => decided || combined?.over === true;

/** @internal */
export class Durable<T> extends Promise<T> implements Wait<T> {
  resolve!: (value: T) => void;
  reject!: (error: unknown) => void;
  cancel = (): void => undefined;
  /** Cancels it for a saga that is about to compensate, unless the history has its result. */
  abandon = (): void => undefined;
  /** The saga in which it was made. */
  block: Block | undefined;
  /** The latest position that the handler had got when its last race ended. */
  lostAt = -1;
  /** Whether it may belong to a floating branch that the promise hooks have missed. */
  isUntraced = false;
  /** Called when the handler may have begun to await it. */
  changed = (): void => undefined;
  /** Called when a combinator that depends on it has settled. See Trace.onSettled. */
  raceEnded = (_isReplayable: boolean): void => undefined;
  readonly #followers: (Group | Durable<unknown>)[] = []; // the newest last: in a loop, only that one is undecided
  #awaited = false;
  #lookedUp = false;
  #subscribing = false;
  #quiet = false;

  static {
    // `await` and the combinators first look up the constructor. If it is Promise, `await` does not call `then`, and
    // the combinators call it directly, with functions that tell which promises belong together.
    Object.defineProperty(this.prototype, "constructor", {
      get(this: object) {
        if (#lookedUp in this && !this.#subscribing) {
          this.#awaited ||= this.#lookedUp;
          this.#lookedUp = true;
          this.changed();
        }
        return Promise;
      },
    });
  }

  /** Returns a pending promise. Its rejection is no unhandled one: the handler may await it later. */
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

  /** Whether something depends on it, other than a race that is over. */
  get awaited(): boolean {
    const wants = (next: Group | Durable<unknown>): boolean => (#followers in next ? next.awaited || next.#followers.length === 0 : !isOver(next));
    return this.#awaited || this.#lookedUp || this.#followers.findLast(wants) !== undefined;
  }

  /** Whether it has been passed to a combinator, or its `then` was called. */
  get hasFollowers(): boolean {
    return this.#followers.length > 0;
  }

  /** Whether the handler has given it a callback, with `then`, `catch` or `finally`. */
  get hasCallback(): boolean {
    return this.#followers.some((next) => #followers in next);
  }

  /** Whether it has been in a race that is over. */
  get lost(): boolean {
    return this.#followers.some((next) => (#followers in next ? next.lost : isOver(next)));
  }

  /** Whether it has lost a race, and nothing else depends on it. */
  get abandoned(): boolean {
    return this.lost && !this.awaited;
  }

  /** Whether another step or wait has decided its Promise.race or Promise.any, and nothing else depends on it. */
  get beaten(): boolean {
    const isBeatenIn = (next: Group | Durable<unknown>): boolean => (#followers in next ? next.beaten : next.members > 1 && next.decided);
    return this.#followers.some(isBeatenIn) && !this.awaited;
  }

  /** Whether it has been in a Promise.any that a step or a wait has won. */
  get outdone(): boolean {
    return this.#followers.some((next) => (#followers in next ? next.outdone : next.any && next.decided));
  }

  /** Whether another promise was resolved with it, as a limiter does. */
  get forwarded(): boolean {
    return this.#followers.some((next) => !(#followers in next) && !next.combined && next.members === 1);
  }

  /** Rejects it, without harm to the process if the handler has left its branch behind. */
  fail(error: unknown): void {
    queueMicrotask(() => {
      expectRejection(error);
      this.reject(error);
    });
  }

  /** Resolves once something depends on it. */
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
        if (this.#quiet) {
          next.silence();
        }
        throw error;
      };
      const derived = this.#subscribe(fulfilled, rejected ?? passOn);
      void unobserved(() => derived.then(next.resolve, next.reject));
      return next;
    }
    const combined = this.#lookedUp ? Combined.of(combinator(), this) : undefined;
    if (combined) {
      noteDurableTurn(); // a member that has already settled decides the race in every replay
    }
    const group = groups.get(fulfilled) ?? { decided: false, combined, reject: rejected, members: 0, any: false };
    groups.set(fulfilled, group);
    group.members++;
    group.any ||= group.reject !== rejected;
    this.#lookedUp = false;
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

  /** Keeps its rejection from being an unhandled one. */
  silence(): void {
    this.#quiet = true;
    void unobserved(() => this.#subscribe(undefined, () => undefined));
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

/** @internal Returns a promise that does not settle. */
export const never = (): Promise<never> => new Promise(() => undefined);
