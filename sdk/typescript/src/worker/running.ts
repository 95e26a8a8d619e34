/** The steps whose functions are running, which a heartbeat lists. */

import { duration } from "../core/durations.js";
import { Refused } from "../core/errors.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";

const MAX_OF_ATTEMPT = 16; // the leader keeps no more
const MAX_LISTED = 1000; // fit into a request beside the progress
const PAUSE = 300; // seconds without a list, after the masters have rejected one
const REJECTIONS = new Set(["MALFORMED_REQUEST", "INVALID_FIELD", "BODY_TOO_LARGE"]);

/** Decides what each heartbeat of a worker says about its steps. */
export class RunningSteps {
  #leaderHasSome = false;
  #pausedUntil = -Infinity;

  /** Returns the API's RunningSteps, if the heartbeat needs them. */
  report(attempts: readonly Attempt[]): Json | undefined {
    const time = now();
    if (time < this.#pausedUntil) {
      return undefined;
    }
    const running = attempts.flatMap(({ assignment, runningSteps = [] }) =>
      [...runningSteps].slice(0, MAX_OF_ATTEMPT).map(([name, began]) => ({ assignment, name, began })),
    );
    if (running.length === 0 && !this.#leaderHasSome) {
      return undefined;
    }
    this.#leaderHasSome = true; // even if the response is lost
    const oldest = running.sort((a, b) => a.began - b.began).slice(0, MAX_LISTED);
    return { steps: oldest.map(({ assignment: { task, fence }, name, began }) => ({ task, fence, name, elapsed: duration(time - began) })) };
  }

  /** Notes that the leader has a report. */
  accepted(report: Json): void {
    this.#leaderHasSome = report.steps.length > 0;
  }

  /** Reports whether a report may have caused an error. Masters of earlier versions reject the field. */
  rejected(error: unknown): boolean {
    const rejected = error instanceof Refused && REJECTIONS.has(error.reason);
    if (rejected) {
      this.#pausedUntil = now() + PAUSE;
    }
    return rejected;
  }
}
