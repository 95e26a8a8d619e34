/** Stopping what has run too long, and in queues with self_fence what may run elsewhere by now. */

import { clearInterval, setInterval } from "node:timers";

import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import type { Heart } from "./heart.js";
import { threw } from "./report.js";
import type { Table } from "./table.js";
import { Watchdog } from "./watchdog.js";

const TICK = 0.25; // seconds
const MARGIN = 0.5; // seconds for a handler to end

/** Looks at everything that runs, four times a second. */
export class Clock {
  readonly watchdog = new Watchdog();
  readonly #timer: NodeJS.Timeout;
  #lastLook = now();

  constructor(
    readonly table: Table,
    readonly heart: Heart,
    readonly looked: () => void,
  ) {
    this.#timer = setInterval(() => this.#look(), 1000 * TICK);
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /**
   * Tells whether a task of a queue with self_fence may soon run elsewhere: no master has answered for
   * almost as long as masters wait for a silent worker. Clocks may differ by 1 %.
   */
  fenced(): boolean {
    return now() >= this.heart.contact + 0.99 * this.heart.me.ttl - MARGIN - TICK;
  }

  /** Lets the retry of an attempt start, because its handler hangs. */
  #abandon(attempt: Attempt): void {
    const why = `${attempt.stopReason}: the handler hangs, and keeps its slot until it returns`;
    this.heart.me.log(`task ${attempt.task}, attempt ${attempt.number}: ${why}`);
    this.table.abandon(attempt, threw(attempt, why));
  }

  #look(): void {
    const elapsed = now() - this.#lastLook;
    this.#lastLook += elapsed;
    const fenced = this.fenced();
    let news = false;
    const running = this.table.running();
    this.heart.keeper.vitals.tick = now();
    this.heart.cover(running, true);
    for (const attempt of running) {
      if (attempt.timerPauses > 0) {
        attempt.extend(elapsed);
      }
      const isExpired = now() >= attempt.deadline;
      const defersDeadline = attempt.assignment.timeout_is_final === true && (attempt.deferral?.steps ?? 0) > 0;
      if (isExpired && defersDeadline) {
        attempt.stop("cancelled"); // as the masters do with a task that passes its deadline inside a saga
      }
      if (isExpired && !defersDeadline) {
        attempt.stop("timed_out");
      } else if (fenced && attempt.assignment.self_fence) {
        attempt.stop("lost");
      } else if (now() >= (attempt.deferral?.until ?? Infinity)) {
        attempt.stopDeferring();
      }
      if (now() >= attempt.overdue) {
        attempt.overdue = Infinity;
        const { task, kind, stopReason } = attempt;
        const what = `the handler of task ${task}, kind ${kind}`;
        this.heart.me.log(`${what}, goes on though it had to stop (${stopReason}): it keeps its slot until it returns`);
      }
      news ||= attempt.live?.fresh === true;
      if (attempt.output?.unsent) {
        attempt.output.wake();
      }
    }
    this.watchdog.check(running).filter(({ stopReason }) => stopReason !== "draining").forEach((attempt) => this.#abandon(attempt));
    if (news) {
      this.heart.beatNow();
    }
    this.looked();
  }
}
