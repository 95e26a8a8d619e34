/** Reports to the masters what has happened to the handlers of suspended tasks. suspensions.ts explains the terms. */

import { Refused } from "../core/errors.js";
import { after, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { BAD, GONE, type Identity } from "./identity.js";

/** The maximum length of each list in one request. */
const MAX_ITEMS = 1000;
/** The delay before a request, in which more reports can join it. */
const BATCH_DELAY_SECONDS = 0.005;
/** The delay before a failed request is retried. */
const RETRY_DELAY_SECONDS = 0.5;

/** Sends handler reports in batches, one request at a time. Each request is retried until a master responds. */
export class HandlerReports {
  readonly #closed = new AbortController();
  /** The reports that have not been sent, by fence. */
  readonly #unsent = new Map<string, Json>();
  #unchecked: number[] = [];
  #sending: Promise<void> | undefined;

  /** `gone` is called for each task that `check` finds to have finished. */
  constructor(
    readonly me: Identity,
    readonly gone: (task: number) => void,
  ) {}

  add(task: number, fence: string, news: Json): void {
    this.#unsent.set(fence, { ...this.#unsent.get(fence), task, fence, ...news });
    this.#sending ??= this.#sendAll();
  }

  /**
   * Asks the masters whether any of the tasks have finished, so that their waiting handlers can be removed from memory.
   * It does nothing while an earlier check is still queued.
   */
  check(tasks: Iterable<number>): void {
    if (this.#unchecked.length === 0) {
      this.#unchecked = [...tasks];
      this.#sending ??= this.#sendAll();
    }
  }

  /** Sends the remaining reports, and gives up after `seconds`. */
  async close(seconds: number): Promise<void> {
    const disarm = after(seconds, () => this.#closed.abort());
    await this.#sending;
    disarm();
    this.#closed.abort();
  }

  async #sendAll(): Promise<void> {
    await pause(BATCH_DELAY_SECONDS);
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
          break; // the masters' timers replay the tasks even without the reports
        }
        await pause(RETRY_DELAY_SECONDS, signal);
      }
    }
    return {};
  }
}
