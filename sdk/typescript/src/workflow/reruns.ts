/**
 * This module handles reruns. A rerun is a step that a replay runs again, only to get the step's error.
 *
 * For example, a payment step fails, and the handler therefore rejects a request. Earlier SDK releases did not record
 * the step's error. They only listed the step's name in a history entry, the rerun marker. A replay needs the error to
 * reach the rejection again. It therefore runs the listed steps, although it starts no other step until it has repeated
 * the rejection.
 */

import { decodeContent } from "../core/values.js";
import type { History } from "./history.js";

/**
 * The content type for the result of a step that has succeeded, although the replay ran it again only to get its error
 * and repeat the rejection of a request.
 */
export const RERUN = "application/json; rerun=1";

/**
 * @internal Tracks the steps that a replay runs again to get their errors, and how those steps end in one run of a
 * handler.
 */
export class Reruns {
  /** The names of the steps that had failed before an earlier run rejected a request, and have a result in this run. */
  readonly succeeded: string[] = [];
  /**
   * Maps the name of each step that had failed before a rejection to the position of the first history entry that says
   * so.
   */
  readonly #named = new Map<string, number>();
  /** The names of the steps in `#named` that have failed again in this run. */
  readonly #failedAgain = new Set<string>();
  #markersRead = 0;

  constructor(readonly history: History) {}

  /**
   * Returns the position of the first history entry that lists this step as having failed before the rejection of a
   * request. Returns undefined if no entry lists the step.
   */
  markerOf(step: string): number | undefined {
    const { steps, rerunMarkers } = this.history;
    for (; this.#markersRead < rerunMarkers.length; this.#markersRead++) {
      const position = rerunMarkers[this.#markersRead]!;
      const { result, content_type, key } = steps[position]!;
      for (const name of decodeContent({ data: result, type: content_type, key }) as string[]) {
        this.#named.set(name, this.#named.get(name) ?? position);
      }
    }
    return this.#named.get(step);
  }

  /**
   * Returns the position after which results are held back while this step runs again. Those results could decide a
   * race, or start work that takes a limiter's permit which the rejection needs.
   *
   * The position is that of the rerun marker, the history entry that lists the step as failed. The result is undefined
   * if this call of the step comes after the marker, such as a later call in a loop. `owed` has the marker names of the
   * rejections that the replay still has to repeat.
   */
  barrier(step: string, owed: string[]): number | undefined {
    const position = this.#named.get(step)!;
    const isBefore = !this.#failedAgain.has(step) || owed.includes(this.history.steps[position]!.name);
    return isBefore ? position : undefined;
  }

  /** Notes that a step has failed without a record. */
  noteFailure(step: string): void {
    if (this.markerOf(step) !== undefined) {
      this.#failedAgain.add(step);
    }
  }

  /** Notes that a step has a recorded result. */
  noteResult(step: string): void {
    if (this.markerOf(step) !== undefined) {
      this.succeeded.push(step);
    }
  }
}
