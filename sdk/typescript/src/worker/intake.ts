/**
 * Implements the logic that polling and the stream share: accepting assignments, pausing an unhealthy worker, and
 * handling the masters' rejections.
 */

import type { Refused } from "../core/errors.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Attempt, type Host } from "../handler/attempt.js";
import { isTooOld } from "../transport/version-check.js";
import type { Heart } from "./heart.js";
import type { Identity } from "./identity.js";
import { released } from "./report.js";
import type { Table } from "./table.js";

/** How long the worker retries while another process has the worker's id, or its token is no longer valid. */
const REJECTION_TIMEOUT_SECONDS = 15;
// The thresholds for detecting a clone of this process, such as a restored VM. A clone uses the same boot id, so the
// masters keep replacing one process's poll or stream with the other's. A single replacement can be a delayed copy of a
// request, but CLONE_REPLACEMENTS within CLONE_WINDOW_SECONDS indicate a clone.
const CLONE_REPLACEMENTS = 5;
const CLONE_WINDOW_SECONDS = 30;
/** The rejections that are not logged, because they are normal after a restart. */
const UNLOGGED_REASONS = new Set(["WORKER_ID_IN_USE", "STREAM_REPLACED", "NO_SESSION"]);
const PERMANENT_REASONS = new Set(["BOOT_REPLACED", "INVALID_FIELD", "MALFORMED_REQUEST"]);

/** Accepts the assignments of one cluster, and starts or releases their attempts. */
export class Intake {
  /** Set when more tasks have arrived than the worker has free slots. */
  full = false;
  /**
   * The value of `Vitals.epoch` at the start of the current stream or poll. A change means that the event loop was
   * reported as blocked, so the masters may have requeued the tasks that have not started.
   */
  epoch = 0;
  /** The time since which the masters have been rejecting the worker for a reason that may be temporary. */
  #rejectedSince: number | undefined;
  /**
   * The times at which the masters have recently replaced this worker's poll with another poll that has the same
   * identity.
   */
  #replaced: number[] = [];
  /** Whether the masters have accepted the worker at least once. */
  #wasAccepted = false;
  /** The message of the last logged rejection, which is not logged again. */
  #loggedRejection = "";
  /** The basis for the next pause, in seconds. `unwell` doubles the value, and `well` halves it. */
  #pause = 0;
  /** The time at which the current pause ends. */
  #resumeAt = 0;

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly heart: Heart,
    readonly host: Host,
    readonly begin: (attempts: Attempt[]) => void,
  ) {}

  /** The remaining seconds of the pause in which the worker takes no tasks. */
  get paused(): number {
    return Math.max(this.#resumeAt - now(), 0);
  }

  /**
   * Returns the new attempts for the assignments, and releases the attempts for which no slot is free. A slot can be
   * missing when a handler keeps running after its task was cancelled or timed out, because the masters count that slot
   * as free.
   */
  take(assignments: Json[] = []): Attempt[] {
    const fresh = this.table.take(assignments.map((assignment) => new Attempt(assignment, this.host)));
    fresh.forEach((attempt) => (attempt.epoch = this.epoch));
    const excess = this.table.excess(fresh);
    if (excess.length === 0) {
      return fresh;
    }
    excess.forEach((attempt) => this.table.finish(attempt, released(attempt)));
    this.full = true;
    this.heart.beatNow(); // the response names the handlers that have to stop
    return fresh.filter((attempt) => !excess.includes(attempt));
  }

  /**
   * Starts the handlers of the attempts. It releases the attempts instead if they arrived too `late`, or the worker is
   * paused.
   */
  start(attempts: Attempt[], late: boolean): void {
    if (late || this.paused > 0) {
      attempts.forEach((attempt) => this.table.finish(attempt, released(attempt)));
    } else {
      this.heart.cover(attempts);
      this.begin(attempts);
    }
  }

  /**
   * Pauses the intake because the worker is unhealthy. The pause starts at about 1 second, and doubles each time, up to
   * 60 seconds.
   */
  unwell(): void {
    if (now() >= this.#resumeAt) {
      this.#pause = Math.min(Math.max(2 * this.#pause, 1), 60);
      this.#resumeAt = now() + this.#pause * (0.75 + Math.random() / 2);
      this.me.log(`the worker is unwell and takes no tasks for ${this.#pause.toFixed(1)} s`);
    }
  }

  /** Records that a task has succeeded, which halves the next pause. */
  well(): void {
    this.#pause /= 2;
  }

  /** Records that the masters have accepted the worker. */
  answered(): void {
    this.#rejectedSince = undefined;
    this.#wasAccepted = true;
    this.#loggedRejection = "";
  }

  /**
   * Waits briefly after a rejection that may be temporary, so that the caller can retry. Throws any other rejection.
   */
  async bear(refusal: Refused, signal: AbortSignal): Promise<void> {
    if (!this.#isTemporary(refusal)) {
      throw refusal;
    }
    await pause(0.5, signal);
    if (refusal.reason === "STREAM_REPLACED") {
      this.#recordReplacement();
    }
  }

  /**
   * Records that the masters have replaced this worker's poll with another poll that has the same identity. Many
   * replacements indicate a clone of this process. The worker then takes a new identity as soon as it holds no task.
   */
  #recordReplacement(): void {
    this.#replaced = [...this.#replaced.filter((at) => now() - at < CLONE_WINDOW_SECONDS), now()];
    if (this.#replaced.length >= CLONE_REPLACEMENTS && this.table.held().length === 0) {
      this.#replaced = [];
      this.me.renew();
      this.heart.beatNow();
      this.me.log(`a clone of this process polls for tasks: continuing as worker ${this.me.id}`);
    }
  }

  /** Reports whether a rejection may be temporary, and logs a temporary rejection once. */
  #isTemporary(refusal: Refused): boolean {
    const { reason, status, message } = refusal;
    const renewed = status === 401 && this.#wasAccepted; // the token file may get a new token soon
    const proxyFails = !reason && this.#wasAccepted;
    if (reason === "TOKEN_EXPIRED" || proxyFails) {
      // No time limit applies, because the identity provider or the proxy may be down for any length of time.
      this.#rejectedSince = undefined;
    } else if (reason === "WORKER_ID_IN_USE" || renewed) {
      this.#rejectedSince ??= now();
      if (now() - this.#rejectedSince > REJECTION_TIMEOUT_SECONDS) {
        return false;
      }
    } else if (PERMANENT_REASONS.has(reason) || isTooOld(refusal) || status === 401 || status === 403 || !reason) {
      return false; // a rejection without a reason means that the address is wrong
    }
    if (!UNLOGGED_REASONS.has(reason) && message !== this.#loggedRejection) {
      this.#loggedRejection = message;
      this.me.log(`the masters refuse to give tasks, trying again: ${message}`);
    }
    return true;
  }
}
