/** The part of its history that a run of a handler has consumed, which decides when it should restart. */

import type { Json } from "../core/values.js";
import { LIMITS, MAX_RESULT_BYTES } from "./size.js";

export const NEARLY_FULL =
  "the history has passed three quarters of a limit, and a full history takes no more steps or signals: " +
  "call restart() when shouldRestart() is true";

const MAX_WARNED = 10_000;
/** The ids and submit times of the tasks that have got NEARLY_FULL from this process. */
const warned = new Set<string>();

/** Counts only what every replay gets too, so its figures are the same at the same point of each run. */
export class Consumed {
  #entries = 0;
  #textBytes = 0; // of names, errors and signals
  #resultBytes = 0;

  /** Counts one entry. `text` is its name, with its error or request id. */
  add(text: string, payloadBytes: number, resultBytes: number): void {
    this.#entries++;
    this.#textBytes += Buffer.byteLength(text) + payloadBytes;
    this.#resultBytes += resultBytes;
  }

  /** Reports whether it has reached this share of any limit. */
  reaches(share: number): boolean {
    return this.#entries >= share * LIMITS.steps || this.#textBytes >= share * LIMITS.bytes || this.#resultBytes >= share * MAX_RESULT_BYTES;
  }

  /** Reports whether the task is due for NEARLY_FULL. It is true once, although each replay passes the same point. */
  needsWarning(assignment: Json): boolean {
    if (!this.reaches(3 / 4)) {
      return false;
    }
    const task = `${assignment.task} ${assignment.submit_time}`;
    if (warned.has(task)) {
      return false;
    }
    if (warned.size >= MAX_WARNED) {
      warned.clear();
    }
    warned.add(task);
    return true;
  }
}
