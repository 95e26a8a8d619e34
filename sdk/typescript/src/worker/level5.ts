/**
 * Suspensions at feature level 5. Those masters take no reports on handlers: a task wakes when its keep time lapses,
 * and can be resumed only until then. So a long wait has a short keep time, which covers a lost worker, then a long
 * one for slow I/O, and then none.
 */

import { duration } from "../core/durations.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { TIMES } from "../workflow/times.js";
import { ExpiringNotes } from "./expiring.js";

const BACKLOG = 900; // seconds after a lapse for which its assignment is still expected

interface KeepTime {
  fence: string;
  lapsesAt: number;
  last: boolean;
}

/** @internal The keep times of a worker's suspended tasks. */
export class KeepTimes {
  readonly #times: ExpiringNotes<KeepTime>;

  /** `gone` gets the tasks that have not come back. */
  constructor(gone: (task: number) => void) {
    this.#times = new ExpiringNotes(gone);
  }

  /** Starts a keep time, and returns the fields of the suspension. `start` has the new waits. */
  begin({ task, assignment }: Attempt, start: Json[], secondRun: boolean): Json {
    const last = secondRun || (assignment.no_keep === true && start.length === 0);
    const seconds = last ? TIMES.secondRun : TIMES.firstRun + TIMES.grace;
    // The masters' clock may be a little faster.
    this.#times.set(task, { fence: assignment.fence, lapsesAt: now() + 0.98 * seconds, last }, seconds + BACKLOG);
    return { keep: duration(seconds) };
  }

  /** Notes that a task has to run, and returns the fence with which it can be resumed. */
  interrupt(task: number): string | undefined {
    const time = this.#times.get(task);
    if (time) {
      time.lapsesAt = Infinity;
    }
    return time?.fence;
  }

  /** Ends a task's keep time. If that has merely lapsed, it returns the next suspension, unless the kept handler makes it. */
  end(attempt: Attempt, kept: boolean): Json | undefined {
    const time = this.#times.get(attempt.task);
    if (!time) {
      return undefined;
    }
    this.#times.delete(attempt.task);
    const { resumes, no_keep, steps = [] } = attempt.assignment;
    const uneventful = steps.every(({ kind }: Json) => kind === "STEP_RUN" || kind === "STEP_FAILURE");
    if (resumes !== time.fence || !no_keep || !uneventful || now() < time.lapsesAt) {
      return undefined;
    }
    if (time.last) {
      return { start: [] };
    }
    return kept ? undefined : { start: [], ...this.begin(attempt, [], false) };
  }

  clear(): void {
    this.#times.clear();
  }
}
