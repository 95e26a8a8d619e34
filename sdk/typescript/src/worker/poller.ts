/** Asking for tasks. */

import { NoMaster, Refused } from "../core/errors.js";
import { SUPERVISION } from "../core/feature.js";
import { onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { duration } from "../tasks/call.js";
import { LONG_WAIT } from "../transport/masters.js";
import type { Heart } from "./heart.js";
import type { Identity } from "./identity.js";
import type { Intake } from "./intake.js";
import type { Table } from "./table.js";
import type { Requests } from "./workflow-requests.js";

const ANSWER_TIME = 3; // seconds behind the wait after which another master is asked
const ACKNOWLEDGE_TIME = 1; // seconds for which handlers wait for the answer to an acknowledgement
const PATIENCE = 3; // seconds without a master before that is logged

/** Asks for tasks, one request at a time, where there is no stream. */
export class Poller {
  readonly #closed = new AbortController();
  #seq = 0;
  #first = true; // no handler has begun
  #asking: Json | undefined; // the request that has no answer

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly heart: Heart,
    readonly intake: Intake,
    readonly requests: Requests,
    readonly exitWhenDone: boolean,
  ) {}

  /** Gives up a request that waits. */
  close(): void {
    this.#closed.abort();
  }

  /** Asks until it is closed, or there is nothing more to do. Throws if the masters refuse for good. */
  async run(): Promise<void> {
    const { signal } = this.#closed;
    try {
      do {
        if (this.intake.paused > 0) {
          await pause(this.intake.paused, signal);
        }
      } while (!signal.aborted && (await this.#poll(signal)));
    } catch (e) {
      if (!signal.aborted) {
        throw e;
      }
    }
  }

  /**
   * Asks for the answer again that close has given up, and releases what was in it. Otherwise these
   * tasks would wait until the handlers that still run have ended.
   */
  async handBack(): Promise<void> {
    if (!this.#asking) {
      return;
    }
    try {
      const answer = await this.me.ask("poll", { ...this.#asking, wait: "0s", held: this.table.held() }, {});
      this.#asking = undefined;
      this.intake.start(this.intake.take(answer.assignments), true);
    } catch (e) {
      this.me.log(`no master has said which tasks were under way: ${(e as Error).message}`);
    }
  }

  /** Makes one request, until it is answered. false: there are no more tasks. */
  async #poll(signal: AbortSignal): Promise<boolean> {
    if (this.intake.full || this.table.room() === 0) {
      this.intake.full = !(await this.table.roomy(0.25));
      return true;
    }
    try {
      await this.requests.requireOldestLevel(signal);
    } catch (e) {
      if (!(e instanceof Refused)) {
        throw e;
      }
      await this.intake.bear(e, signal);
      return true;
    }
    // A request that waits keeps the session alive, also that of a machine which is gone.
    let wait = this.exitWhenDone ? 0.5 : Math.min(this.me.ttl / 2, LONG_WAIT);
    const { slots } = this.table;
    const poll_seq = String(++this.#seq);
    const announcement = this.me.announcement(await this.requests.allows(SUPERVISION));
    this.intake.epoch = this.heart.keeper.vitals.epoch;
    let answer: Json | undefined;
    let patience = 0;
    while (!answer) {
      // What is held is said anew each time: a master that knows this worker no more goes by it.
      // Another cluster may have filled the last slot meanwhile, and the masters reject a request for no task.
      const body = { ...this.me.hello, ...announcement, slots, max: Math.max(this.table.room(), 1), held: this.table.held() };
      this.#asking = { ...body, poll_seq, acknowledges: true, wait: duration(wait) };
      try {
        answer = await this.me.ask("poll", this.#asking, { wait, patience, answerTime: ANSWER_TIME, signal });
      } catch (e) {
        if (e instanceof NoMaster) {
          if (patience > 0) {
            this.me.silence(e);
          }
          // A proxy may have cut the poll short, which is no outage. Only a poll that does not wait can tell.
          wait = 0;
          patience = PATIENCE;
        } else if (e instanceof Refused) {
          this.#asking = undefined;
          await this.intake.bear(e, signal);
          return true;
        } else {
          throw e;
        }
      }
    }
    this.#asking = undefined;
    this.intake.answered();
    this.me.noteSession(answer);
    const fresh = this.intake.take(answer.assignments);
    if (this.me.needsAcknowledgement(answer.assignments)) {
      // One try, whatever becomes of it, because the timeouts are running.
      await this.me.ask("heartbeat", { held: this.table.held() }, { patience: 0, answerTime: ACKNOWLEDGE_TIME }).catch(() => undefined);
    }
    if (fresh.length > 0 && this.#first) {
      // If a handler takes the process down before the first heartbeat, its task would wait for its
      // whole timeout.
      const known = new AbortController();
      void this.heart.known.then(() => known.abort());
      const ignore = onAbort(signal, () => known.abort());
      await pause(this.me.ttl, known.signal);
      ignore();
      this.#first = false;
    }
    this.intake.start(fresh, signal.aborted);
    return !(this.exitWhenDone && answer.no_more_tasks);
  }
}
