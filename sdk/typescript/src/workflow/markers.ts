/**
 * This module records and finds markers. A marker is a step that the SDK adds to a history by itself, so that a replay
 * or a manual retry knows about a decision. Its name has the form "NAME (NOTE)".
 */

import * as zlib from "node:zlib";

import type { Json } from "../core/values.js";
import { runningStep } from "./context.js";
import { AFTER_ERRORS, keyOf, RUNS_AGAIN } from "./history.js";
import { markerName } from "./marker-name.js";
import { record, type StepHost } from "./step-records.js";

/**
 * Returns the name of the marker (a step that the SDK adds to the history) for a decision about a request. All SDKs
 * must build the same name, so long names are shortened with CRC-32.
 */
function requestMarker({ name, request_id, index = 0 }: Json, note: string): string {
  return markerName(`${name} ${request_id || index}`, note, crc32);
}

function verdictName(request: Json, accepted: boolean): string {
  return requestMarker(request, accepted ? "validator accepted" : "validator refused");
}

function crc32(text: string): string {
  return zlib.crc32(text).toString(16).padStart(8, "0");
}

/**
 * @internal Records and finds the markers for one run of a handler. A marker is a step that the SDK itself adds to the
 * history.
 */
export class Markers {
  readonly #used = new Set<string>();
  /** How many of the handler's failures are already followed by a marker step in the history. See `start`. */
  #failuresMarked = 0;
  #marking: Promise<void> | undefined;

  constructor(readonly flow: StepHost) {}

  /**
   * Returns an unused name for a marker (a step that the SDK adds to the history), and reserves the name. A number is
   * added to the note if necessary.
   */
  fresh(kind: string, step: string, note: string): string {
    let name = markerName(step, note);
    for (let n = 2; this.#used.has(name) || this.flow.session.history.positions.has(keyOf({ kind, name })); n++) {
      name = markerName(step, `${note} ${n}`);
    }
    this.#used.add(name);
    return name;
  }

  /**
   * Records that a step is about to start, if the handler has just continued after a failure.
   *
   * A manual retry drops a failure that is the last entry of the history. That would be wrong if the next step has had
   * its effect, but was never recorded. The extra entry keeps the failure from being last.
   */
  async start(name: string): Promise<void> {
    const { session } = this.flow;
    const { failures } = session.history;
    const mark = async (): Promise<void> => {
      await session.reserve(name, 1);
      await this.record({ name: this.fresh("STEP_RUN", name, "started"), result: "", content_type: "" });
    };
    while (failures > this.#failuresMarked) {
      await (this.#marking ??= mark().finally(() => (this.#marking = undefined)));
    }
  }

  /**
   * Records the place at which the handler receives the permanent failure of a compensation, and waits for that place's
   * turn.
   */
  async markFailure(compensation: string): Promise<void> {
    this.flow.session.history.count++;
    const { turn } = await record(this.flow, { name: markerName(compensation, RUNS_AGAIN), result: "", content_type: "" });
    await turn;
  }

  /**
   * Returns the position of the marker for a step's failure, or undefined if there is none. A compensation gets that
   * marker from `markFailure`. Earlier SDK releases added it for any step after whose error the handler continued. See
   * `Replay.detours`.
   */
  failedAt(step: string): number | undefined {
    return this.flow.session.history.positions.get(keyOf({ kind: "STEP_RUN", name: markerName(step, RUNS_AGAIN) }));
  }

  /**
   * Returns true if an earlier run's `validate` has accepted a request, and false if it has rejected the request.
   * Returns undefined if the history has no separate entry for the verdict.
   */
  replayVerdict(request: Json): boolean | undefined {
    for (const accepted of [true, false]) {
      const name = verdictName(request, accepted);
      if (this.flow.session.history.positions.has(keyOf({ kind: "STEP_RUN", name }))) {
        this.#consume(name);
        return accepted;
      }
    }
    return undefined;
  }

  async recordVerdict(request: Json, accepted: boolean): Promise<void> {
    const name = verdictName(request, accepted);
    await this.flow.session.reserve(name, 1);
    await this.record({ name, result: "", content_type: "" });
    this.#consume(name);
  }

  /**
   * Returns a name for each request that this replay still has to reject. An earlier SDK release used that name for the
   * first history entry that lists the steps that failed before the rejection. See reruns.ts.
   */
  ofOwed(): string[] {
    return [...this.flow.session.requests.owed].map((request) => requestMarker(request, AFTER_ERRORS));
  }

  /**
   * Keeps `shouldRestart` consistent for histories from earlier SDK releases. Those releases could add an entry that
   * lists the steps that failed before a request was rejected. If this request has such an entry, the entry is counted
   * towards the size at which the handler should restart.
   */
  replayReruns(request: Json): void {
    const { rerunMarkers, positions } = this.flow.session.history;
    const name = rerunMarkers.length > 0 && requestMarker(request, AFTER_ERRORS);
    if (name && positions.has(keyOf({ kind: "STEP_RUN", name }))) {
      this.#consume(name);
    }
  }

  #consume(name: string): void {
    if (!runningStep()) {
      this.flow.session.consume(name);
    }
  }

  /**
   * Adds a marker, which is a step of the SDK itself, to the history. `start` then needs no further marker for the
   * failures that the handler has received so far.
   */
  async record(marker: Json): Promise<void> {
    const { failures } = this.flow.session.history;
    await record(this.flow, marker);
    this.#failuresMarked = Math.max(this.#failuresMarked, failures);
  }
}
