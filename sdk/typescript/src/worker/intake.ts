/** What polling and the stream have in common: taking tasks, pausing, and bearing refusals. */

import type { Refused } from "../core/errors.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Attempt, type Host } from "../handler/attempt.js";
import { isTooOld } from "../transport/version-check.js";
import type { Heart } from "./heart.js";
import type { Identity } from "./identity.js";
import { released } from "./report.js";
import type { Table } from "./table.js";

const BEAR = 15; // seconds after which another process has the id, or the token is void, for good
// A poll or a stream is replaced by a late copy of itself now and then. So many within so many seconds show a clone of
// this process, such as a restored VM, that uses the same boot id.
const CLONE_POLLS = 5;
const CLONE_WITHIN = 30;
const QUIET = new Set(["WORKER_ID_IN_USE", "STREAM_REPLACED", "NO_SESSION"]); // as after a restart
const FOR_GOOD = new Set(["BOOT_REPLACED", "INVALID_FIELD", "MALFORMED_REQUEST"]);

/** Takes the assignments of one cluster. */
export class Intake {
  /** More tasks came than there are slots. */
  full = false;
  /** That of the keeper when the present stream or poll began. */
  epoch = 0;
  #refused: number | undefined; // since when, for a reason that may pass
  #replaced: number[] = []; // when polls were replaced lately
  #answered = false; // once at least
  #refusal = ""; // that was logged
  #pause = 0; // the next one, if the worker is still unwell
  #resume = 0; // when the present one ends

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly heart: Heart,
    readonly host: Host,
    readonly begin: (attempts: Attempt[]) => void,
  ) {}

  /** For how many more seconds the worker takes no tasks. */
  get paused(): number {
    return Math.max(this.#resume - now(), 0);
  }

  /**
   * Returns the new attempts, and hands back what there is no slot for. That comes when a handler goes on though its
   * task was cancelled or timed out: the masters count its slot as free.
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
    this.heart.beatNow(); // the answer names the handlers that have to end
    return fresh.filter((attempt) => !excess.includes(attempt));
  }

  /** Starts the handlers, or hands the tasks back if they came too late. */
  start(attempts: Attempt[], late: boolean): void {
    if (late || this.paused > 0) {
      attempts.forEach((attempt) => this.table.finish(attempt, released(attempt)));
    } else {
      this.heart.cover(attempts);
      this.begin(attempts);
    }
  }

  /** Takes no tasks for a while: 1 s, and twice as long each time until a task succeeds. */
  unwell(): void {
    if (now() >= this.#resume) {
      this.#pause = Math.min(Math.max(2 * this.#pause, 1), 60);
      this.#resume = now() + this.#pause * (0.75 + Math.random() / 2);
      this.me.log(`the worker is unwell and takes no tasks for ${this.#pause.toFixed(1)} s`);
    }
  }

  /** Notes that a task has succeeded. */
  well(): void {
    this.#pause /= 2;
  }

  /** Notes that the masters have accepted the worker. */
  answered(): void {
    this.#refused = undefined;
    this.#answered = true;
    this.#refusal = "";
  }

  /** Waits a moment after a refusal that may pass, and throws any other. */
  async bear(refusal: Refused, signal: AbortSignal): Promise<void> {
    if (!this.#bearable(refusal)) {
      throw refusal;
    }
    await pause(0.5, signal);
    if (refusal.reason === "STREAM_REPLACED") {
      this.#partFromClone();
    }
  }

  /** Notes a replaced poll, and takes a new identity after many, once no task is held. */
  #partFromClone(): void {
    this.#replaced = [...this.#replaced.filter((at) => now() - at < CLONE_WITHIN), now()];
    if (this.#replaced.length >= CLONE_POLLS && this.table.held().length === 0) {
      this.#replaced = [];
      this.me.renew();
      this.heart.beatNow();
      this.me.log(`a clone of this process polls for tasks: continuing as worker ${this.me.id}`);
    }
  }

  /** Tells whether a refusal may pass. */
  #bearable(refusal: Refused): boolean {
    const { reason, status, message } = refusal;
    const renewed = status === 401 && this.#answered; // its file may get the new token soon
    const proxyFails = !reason && this.#answered;
    if (reason === "TOKEN_EXPIRED" || proxyFails) {
      this.#refused = undefined; // the provider or proxy may be down for any length of time
    } else if (reason === "WORKER_ID_IN_USE" || renewed) {
      this.#refused ??= now();
      if (now() - this.#refused > BEAR) {
        return false;
      }
    } else if (FOR_GOOD.has(reason) || isTooOld(refusal) || status === 401 || status === 403 || !reason) {
      return false; // no reason: a wrong address
    }
    if (!QUIET.has(reason) && message !== this.#refusal) {
      this.#refusal = message;
      this.me.log(`the masters refuse to give tasks, trying again: ${message}`);
    }
    return true;
  }
}
