/** Telling the masters what has ended. */

import { setImmediate } from "node:timers";

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { pause } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import type { Heart } from "./heart.js";
import { BAD, GONE, type Identity } from "./identity.js";
import { failed } from "./report.js";
import type { Stream } from "./stream.js";
import { type Ended, sizeOf, type Table, toBody } from "./table.js";

const MAX_STREAMED = 64 << 10; // bytes of a report; a larger one may be too large, which would end the stream

/** Sends everything that has ended since its last request, until a master has answered. */
export class Reporter {
  readonly #closed = new AbortController();

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly heart: Heart,
    readonly stream: Stream | undefined,
  ) {}

  /** Gives up what no master has confirmed. */
  close(): void {
    this.#closed.abort();
    this.table.ended.ring();
  }

  async run(): Promise<void> {
    const closed = this.#closed.signal;
    while (!closed.aborted) {
      await this.table.ended.wait();
      await new Promise((turned) => setImmediate(turned)); // other handlers may end in the same turn
      for (let ended; !closed.aborted && (ended = this.table.nextReports()).length > 0; ) {
        if (ended.some(([attempt]) => attempt.live?.fresh)) {
          await this.#tellLastNews(ended.map(([attempt]) => attempt));
        }
        if (ended.some(([, { body }]) => sizeOf(body) > MAX_STREAMED) || !this.stream?.report(ended)) {
          await this.#send(ended);
          this.table.settle(ended.map(([, { body }]) => body.fence));
        }
      }
    }
  }

  /** Sends the last progress of handlers, in as many heartbeats as it takes. */
  async #tellLastNews(ended: Attempt[]): Promise<void> {
    const fresh = (): Attempt[] => ended.filter((attempt) => attempt.live?.fresh);
    for (let left = fresh().length; left > 0 && (await this.heart.tell(fresh())); left = fresh().length) {
      if (fresh().length === left) {
        return; // the masters do not take it
      }
    }
  }

  /** `last`: there is no substitute if the masters refuse it. */
  async #send(ended: Ended[], last = false): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await this.me.ask("report", toBody(ended), { signal });
        return;
      } catch (e) {
        if (e instanceof NoMaster) {
          this.me.silence(e);
        } else if (e instanceof NotTrusted) {
          this.me.silence(e);
          await pause(1, signal);
        } else if (!(e instanceof Refused)) {
          return; // it was given up
        } else if (GONE.has(e.reason)) {
          this.me.log(`${ended.length} results came too late: ${e.message}`);
          return;
        } else if (BAD.has(e.reason)) {
          return this.#divide(ended, e, last);
        } else {
          this.me.log(`the masters refuse reports, trying again: ${e.message}`);
          await pause(1, signal);
        }
      }
    }
  }

  /** Finds the report that the masters do not take, such as one with too large a result. */
  async #divide(ended: Ended[], why: Refused, last: boolean): Promise<void> {
    if (ended.length > 1) {
      for (const one of ended) {
        await this.#send([one]);
      }
      return;
    }
    const [attempt, report] = ended[0]!;
    if (last) {
      this.me.log(`the masters take no report of task ${attempt.task}: ${why.message}`);
      return;
    }
    // A result or a wait would be refused again. A failure that may pass must stay one.
    const { permanent = report.to === "completions" || Boolean(attempt.park ?? attempt.kept) } = report.body;
    attempt.kept?.drop();
    if (!report.body.error || report.body.snooze) {
      this.me.events.failed(attempt, why, permanent); // a failure has had its event
    }
    await this.#send([[attempt, failed(attempt, `the masters refused the report: ${why.message}`, { permanent })]], true);
  }
}
