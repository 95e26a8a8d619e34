/**
 * This module handles reruns: steps that had failed without a record before the handler rejected a request.
 *
 * Only histories from earlier SDK releases have such steps, and list them in a rerun marker. A replay needs the errors
 * of these steps to reach the rejection again. It therefore runs them, although it starts no other step while a
 * rejection is owed.
 */

import { decodeContent } from "../core/values.js";
import type { History } from "./history.js";

/** The content type that marks the result of a rerun that has succeeded while a rejection was owed. */
export const RERUN = "application/json; rerun=1";

/** @internal Tracks which steps the rerun markers list, and how those steps end in one run of a handler. */
export class Reruns {
  /** The names of the listed steps that have returned a result in this run. */
  readonly succeeded: string[] = [];
  /** For each listed step, the position of the first rerun marker that lists it. */
  readonly #named = new Map<string, number>();
  /** The names of the listed steps that have failed in this run. */
  readonly #failedAgain = new Set<string>();
  #markersRead = 0;

  constructor(readonly history: History) {}

  /** Returns the position of the first rerun marker that lists a step, or undefined if no marker lists the step. */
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
   * Returns the position after which results have to wait for this call of a listed step. That is the position of the
   * step's marker, if the same call failed before the marker in an earlier run. Otherwise the result is undefined, as
   * for a later call in a loop. `owed` has the marker names of the owed rejections.
   *
   * Later results wait because they could decide a race, or start new work that takes a limiter's permit which the
   * rejection needs.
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
