/**
 * This module records and finds markers. A marker is a step that the SDK adds to a history by itself, so that a replay
 * or a manual retry knows about a decision. Its name has the form "NAME (NOTE)".
 */

import * as zlib from "node:zlib";

import type { Json } from "../core/values.js";
import { runningStep } from "./context.js";
import { AFTER_ERRORS, keyOf } from "./history.js";
import { markerName } from "./marker-name.js";
import { record, type StepHost } from "./step-runner.js";

const RUNS_AGAIN_NOTE = "runs again";

/**
 * Returns the name of a marker for a request. All SDKs must build the same name, so long names are shortened with
 * CRC-32.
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

/** @internal The markers of one run of a handler. */
export class Markers {
  readonly #used = new Set<string>();
  /** The value of `History.failures` when the last marker was recorded. */
  #failuresMarked = 0;
  #marking: Promise<void> | undefined;

  constructor(readonly flow: StepHost) {}

  /**
   * Returns a marker name that the task has not used yet, and reserves it. A number is added to the note if necessary.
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
   * Records a marker before a step that starts after a failure. Without the marker, a manual retry would drop the
   * failure, because no entry follows it. That would be wrong if the step has had its effect but was never recorded.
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
   * Returns the position of the marker that an earlier SDK release has recorded when the handler continued after this
   * step's error. Returns undefined if there is no such marker. See `Replay.detours`.
   */
  failedAt(step: string): number | undefined {
    return this.flow.session.history.positions.get(keyOf({ kind: "STEP_RUN", name: markerName(step, RUNS_AGAIN_NOTE) }));
  }

  /**
   * Returns whether the validator of an earlier run has accepted a request, or undefined if no marker has a verdict.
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
   * Returns the name that an earlier SDK release would give to the first rerun marker of each owed rejection. See
   * reruns.ts.
   */
  ofOwed(): string[] {
    return [...this.flow.session.requests.owed].map((request) => requestMarker(request, AFTER_ERRORS));
  }

  /** Counts a request's rerun marker towards the history usage, if an earlier SDK release has recorded that marker. */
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

  /** Records a marker. The failures that the handler has received so far then need no further marker from `start`. */
  async record(marker: Json): Promise<void> {
    const { failures } = this.flow.session.history;
    await record(this.flow, marker);
    this.#failuresMarked = Math.max(this.#failuresMarked, failures);
  }
}
