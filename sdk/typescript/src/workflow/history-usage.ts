/** The part of its history that a run of a handler has consumed, which decides when it should restart. */

import { LIMITS, MAX_RESULT_BYTES } from "./history-limits.js";

export const NEARLY_FULL =
  "the history has passed three quarters of a limit, and a full history takes no more steps or signals: " +
  "call restart() when shouldRestart() is true";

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

  /** Is shouldRestart. It waits a while for a moment without requests in hand, which a restart would drop. */
  callsForRestart(hasRequests: boolean): boolean {
    return this.reaches(hasRequests ? 5 / 8 : 1 / 2);
  }
}
