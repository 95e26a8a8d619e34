/** The steps whose functions are running, which a heartbeat lists. */

import { duration } from "../core/durations.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";

const MAX_OF_ATTEMPT = 16; // the leader keeps no more
const MAX_LISTED = 1000; // fit into a request beside the progress

/** Decides what each heartbeat of a worker says about its steps. */
export class RunningSteps {
  #leaderHasSome = false;

  /** Returns the API's RunningSteps, if the heartbeat needs them. */
  report(attempts: readonly Attempt[]): Json | undefined {
    const time = now();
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
}
