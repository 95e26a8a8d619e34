/** Noticing that a replay passes other inputs to its child calls than the run that started them. */

import { Permanent } from "../core/errors.js";
import { keyOf } from "./history.js";
import type { Session } from "./session.js";

/** @internal Compares the input digests of one run of a handler with the recorded ones. */
export class InputDigests {
  /** By recorded digest: the call that now has another input. */
  readonly #displaced = new Map<string, string>();

  constructor(readonly session: Session) {}

  /** Warns of a changed input, such as a timestamp. It fails the task if an input has moved to another name. */
  check(name: string, digest: string): void {
    const { history, attempt } = this.session;
    const key = keyOf({ kind: "STEP_CALL", name });
    const started = history.steps[history.positions.get(key) ?? -1] ?? history.open.get(key);
    const recorded: string = started?.input_digest ?? "0";
    if (started && (recorded === digest || recorded === "0")) {
      return;
    }
    const original = this.#displaced.get(digest);
    if (original !== undefined) {
      const remedy = "name calls after their items instead of their positions, or fix the order in a step";
      const error = new Permanent(`the replay has mixed up its calls: "${name}" has the input that is recorded for "${original}": ${remedy}`);
      this.session.fail(error);
      throw error;
    }
    if (started) {
      if (this.#displaced.size === 0) {
        attempt.writeError(`call "${name}" has another input in this replay, and gets the result of its recorded input\n`);
      }
      this.#displaced.set(recorded, name);
    }
  }
}
