import { now } from "../core/pause.js";
import type { Limit } from "./timeouts.js";

/** Keeps a program that starts thousands of calls from opening as many connections. */
export class Turns {
  readonly #waiting = new Set<() => void>(); // in their order
  #taken = 0;
  #progress = -Infinity; // when a call last succeeded

  /** `late` returns the error for a call whose time is over before its turn. */
  constructor(
    readonly most: number,
    readonly late: (limit: Limit) => Error,
  ) {}

  /** How many calls are running. */
  get taken(): number {
    return this.#taken;
  }

  /** Whether a call waits for its turn. */
  get crowded(): boolean {
    return this.#waiting.size > 0;
  }

  /** Runs a call once there is room for it. */
  async take<T>(limit: Limit, call: () => Promise<T>): Promise<T> {
    if (this.#taken < this.most) {
      this.#taken++;
    } else {
      await this.#wait(limit);
    }
    try {
      const result = await call();
      this.#progress = now();
      return result;
    } finally {
      const [next] = this.#waiting;
      if (next) {
        next();
      } else {
        this.#taken--;
      }
    }
  }

  #wait(limit: Limit): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#waiting.delete(go);
        dismiss();
      };
      const go = (): void => {
        leave();
        limit.renew(this.#progress);
        resolve();
      };
      const giveUp = (): void => {
        leave();
        reject(limit.signal?.aborted ? limit.signal.reason : this.late(limit));
      };
      const dismiss = limit.watch(giveUp, () => this.#progress);
      this.#waiting.add(go);
    });
  }
}
