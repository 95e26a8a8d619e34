/**
 * The steps that have failed without a record before a rejection.
 *
 * Only the histories of earlier SDKs have such steps, and name them in a marker. A replay needs their errors to repeat the
 * rejection, so it runs them although the rejection is owed.
 */

import { decodeContent } from "../core/values.js";
import type { History } from "./history.js";

/** The content type of a named step that has succeeded while a rejection was owed. */
export const RERUN = "application/json; rerun=1";

/** @internal The names in the markers, and the failures of one run of a handler. */
export class Reruns {
  /** The named steps that have returned a result in this run. */
  readonly succeeded: string[] = [];
  /** By step: the position of the first marker that names it. */
  readonly #named = new Map<string, number>();
  /** The named steps that have failed in this run. */
  readonly #failedAgain = new Set<string>();
  #markersRead = 0;

  constructor(readonly history: History) {}

  /** Returns the position of the marker that names a step, if an earlier attempt has recorded one. */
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
   * Returns the position of a named step's marker, if this call has failed before it in an earlier run. `owed` has the
   * names of the markers of the owed rejections.
   *
   * Later results wait for such a call. They could decide a race, or start new work that takes the permit of a limiter
   * which the rejection needs. The calls of a loop may have come after the marker.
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
