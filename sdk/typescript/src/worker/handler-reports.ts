/** Telling the masters what has become of the handlers of suspended tasks. */

import { Refused } from "../core/errors.js";
import { after, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { BAD, GONE, type Identity } from "./identity.js";

const MAX_ITEMS = 1000; // of each list in a request
const GATHER = 0.005; // seconds for more reports to join a request
const RETRY = 0.5; // seconds

/** Sends batches, one at a time, until a master has answered. */
export class HandlerReports {
  readonly #closed = new AbortController();
  readonly #unsent = new Map<string, Json>(); // by fence
  #unchecked: number[] = [];
  #sending: Promise<void> | undefined;

  /** `gone` gets the checked tasks that have finished. */
  constructor(
    readonly me: Identity,
    readonly gone: (task: number) => void,
  ) {}

  add(task: number, fence: string, news: Json): void {
    this.#unsent.set(fence, { ...this.#unsent.get(fence), task, fence, ...news });
    this.#sending ??= this.#sendAll();
  }

  /** Asks whether the tasks of kept handlers have finished, unless the last check is still under way. */
  check(tasks: Iterable<number>): void {
    if (this.#unchecked.length === 0) {
      this.#unchecked = [...tasks];
      this.#sending ??= this.#sendAll();
    }
  }

  /** Sends the remaining reports, for at most so many seconds. */
  async close(seconds: number): Promise<void> {
    const disarm = after(seconds, () => this.#closed.abort());
    await this.#sending;
    disarm();
    this.#closed.abort();
  }

  async #sendAll(): Promise<void> {
    await pause(GATHER);
    while (this.#unsent.size + this.#unchecked.length > 0) {
      const reports: Json[] = [];
      for (const [fence, report] of this.#unsent) {
        if (reports.length === MAX_ITEMS) {
          break;
        }
        reports.push(report);
        this.#unsent.delete(fence);
      }
      const { gone = [] } = await this.#send({ reports, kept: this.#unchecked.splice(0, MAX_ITEMS) });
      gone.forEach((task: string) => this.gone(Number(task)));
    }
    this.#sending = undefined;
  }

  async #send(body: Json): Promise<Json> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        return await this.me.ask("handlers", body, { signal });
      } catch (e) {
        if (e instanceof Refused && (GONE.has(e.reason) || BAD.has(e.reason))) {
          this.me.log(`the masters have rejected reports on suspended handlers: ${e.message}`);
          break; // their timers replay the tasks
        }
        await pause(RETRY, signal);
      }
    }
    return {};
  }
}
