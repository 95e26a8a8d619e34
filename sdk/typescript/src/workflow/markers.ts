/** The steps that the SDK adds to a history by itself. */

import * as zlib from "node:zlib";

import type { Json } from "../core/values.js";
import { runningStep } from "./context.js";
import { AFTER_ERRORS, keyOf } from "./history.js";
import { markerName } from "./marker-name.js";
import { record, type StepHost } from "./step-runner.js";

const AGAIN = "runs again";

/** Returns the name of a marker about a request. All SDKs build it alike, and so shorten it with CRC-32. */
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
  /** How many of History.failures a marker has followed. */
  #followed = 0;
  #marking: Promise<void> | undefined;

  constructor(readonly flow: StepHost) {}

  /** Claims a name that the task has not used. */
  fresh(kind: string, step: string, note: string): string {
    let name = markerName(step, note);
    for (let n = 2; this.#used.has(name) || this.flow.session.history.positions.has(keyOf({ kind, name })); n++) {
      name = markerName(step, `${note} ${n}`);
    }
    this.#used.add(name);
    return name;
  }

  /**
   * Records that a step begins after a failure. A manual retry forgets a failure that nothing has followed, and the step
   * may have its effect without ever being recorded.
   */
  async start(name: string): Promise<void> {
    const { session } = this.flow;
    const { failures } = session.history;
    const mark = async (): Promise<void> => {
      await session.reserve(name, 1);
      await this.record({ name: this.fresh("STEP_RUN", name, "started"), result: "", content_type: "" });
    };
    while (failures > this.#followed) {
      await (this.#marking ??= mark().finally(() => (this.#marking = undefined)));
    }
  }

  /** Returns the position of the marker with which an earlier SDK has continued from a step's error. See Replay.detours. */
  failedAt(step: string): number | undefined {
    return this.flow.session.history.positions.get(keyOf({ kind: "STEP_RUN", name: markerName(step, AGAIN) }));
  }

  /** Returns the verdict on a request for which an earlier run has recorded a marker. */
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

  /** Returns the names that an earlier SDK has given first to the markers of the owed rejections. See reruns.ts. */
  ofOwed(): string[] {
    return [...this.flow.session.requests.owed].map((request) => requestMarker(request, AFTER_ERRORS));
  }

  /** Counts the marker of reruns.ts that an earlier SDK has left for a request. */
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

  /** Records a marker, which follows all failures that the handler has got. */
  async record(marker: Json): Promise<void> {
    const { failures } = this.flow.session.history;
    await record(this.flow, marker);
    this.#followed = Math.max(this.#followed, failures);
  }
}
