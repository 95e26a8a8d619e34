/** Lists the steps whose functions are running, for the worker's heartbeats. */

import { duration } from "../core/durations.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";

/** The leader stores no more running steps than this for one attempt. */
const MAX_STEPS_PER_ATTEMPT = 16;
/** This many steps fit into one heartbeat together with the progress reports. */
const MAX_STEPS_PER_HEARTBEAT = 1000;

/** Decides which running steps each heartbeat of a worker lists. */
export class RunningSteps {
  #leaderHasSome = false;

  /**
   * Returns the API's RunningSteps message. Returns undefined if no step is running and the leader has no earlier list
   * to clear.
   */
  report(attempts: readonly Attempt[]): Json | undefined {
    const time = now();
    const running = attempts.flatMap(({ assignment, runningSteps = [] }) =>
      [...runningSteps].slice(0, MAX_STEPS_PER_ATTEMPT).map(([name, began]) => ({ assignment, name, began })),
    );
    if (running.length === 0 && !this.#leaderHasSome) {
      return undefined;
    }
    // The leader may receive the list even if its response is lost.
    this.#leaderHasSome = true;
    const oldest = running.sort((a, b) => a.began - b.began).slice(0, MAX_STEPS_PER_HEARTBEAT);
    return { steps: oldest.map(({ assignment: { task, fence }, name, began }) => ({ task, fence, name, elapsed: duration(time - began) })) };
  }

  /** Records that the leader has received a list of running steps. */
  accepted(report: Json): void {
    this.#leaderHasSome = report.steps.length > 0;
  }
}
