/**
 * This module measures how much history a run of a handler has consumed, which decides when the handler should restart.
 */

import { LIMITS, MAX_RESULT_BYTES } from "./history-limits.js";

export const NEARLY_FULL =
  "the history has passed three quarters of a limit, and a full history takes no more steps or signals: " +
  "call restart() when shouldRestart() is true";

/**
 * Counts the history entries that the handler has received. Only entries that every replay also receives are counted,
 * so the totals are equal at the same point of every run.
 */
export class HistoryUsage {
  #entries = 0;
  /** The total size of names, errors and signal payloads. */
  #textBytes = 0;
  #resultBytes = 0;

  /** Counts one entry. `text` is the entry's name, followed by its error or request id. */
  add(text: string, payloadBytes: number, resultBytes: number): void {
    this.#entries++;
    this.#textBytes += Buffer.byteLength(text) + payloadBytes;
    this.#resultBytes += resultBytes;
  }

  /** Reports whether any total has reached the fraction `share` of its limit. */
  reaches(share: number): boolean {
    return this.#entries >= share * LIMITS.steps || this.#textBytes >= share * LIMITS.bytes || this.#resultBytes >= share * MAX_RESULT_BYTES;
  }

  /**
   * Reports whether the handler should restart. The threshold is higher while requests are pending, because a restart
   * would leave those requests unanswered.
   */
  callsForRestart(hasRequests: boolean): boolean {
    return this.reaches(hasRequests ? 5 / 8 : 1 / 2);
  }
}
