/** What a worker holds: attempts that run, and reports that no master has confirmed. */

import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { Bell } from "./bell.js";
import { released, type Report } from "./report.js";
import type { Slots } from "./slots.js";

export const MAX_REPORTS = 4096; // in one request

export const MAX_BYTES = 600 << 10; // of results or output in one request, whose limit is 1 MiB

const STUCK = 1; // seconds that a handler may take to obey its signal

/** Reports whether a running attempt has timed out, was cancelled or was lost more than so many seconds ago. */
export function isStuck(attempt: Attempt, seconds: number): boolean {
  return Boolean(attempt.stopReason) && attempt.stopReason !== "draining" && now() > attempt.stoppedAt + seconds;
}

/** An attempt that has ended, and how. */
export type Ended = [attempt: Attempt, report: Report];

/** Returns reports as the body of a request, or as a message of the stream. */
export function toBody(ended: Ended[]): Json {
  const body: Json = {};
  for (const [, report] of ended) {
    (body[report.to] ??= []).push(report.body);
  }
  return body;
}

/** The attempts of a worker in one cluster. */
export class Table {
  /** Rings when there is something to report. */
  readonly ended = new Bell();
  /** How many slots are taken by tasks of this table. */
  taken = 0;
  readonly #running = new Map<string, Attempt>(); // by fence
  readonly #unconfirmed = new Set<string>(); // the fences of reports, sent or not
  #unsent: Ended[] = [];
  #changed = new Bell(); // for who waits until all is over

  constructor(readonly shared: Slots) {
    shared.join(this);
  }

  /** How many slots the worker has. */
  get slots(): number {
    return this.shared.count;
  }

  /** Has those who wait for a slot look again. */
  wake(): void {
    this.#changed.ring();
  }

  /** Adds attempts that were assigned, and returns those that are new. */
  take(attempts: Attempt[]): Attempt[] {
    const fresh = attempts.filter(({ assignment: { fence } }) => !this.#running.has(fence) && !this.#unconfirmed.has(fence));
    for (const attempt of fresh) {
      this.#running.set(attempt.assignment.fence, attempt);
      this.taken += attempt.assignment.broadcast ? 0 : 1;
    }
    return fresh;
  }

  /** Puts the attempt of a resumed handler in the place of the one that was taken. */
  replace(attempt: Attempt): void {
    this.#running.set(attempt.assignment.fence, attempt);
  }

  /** Reports whether an attempt has been neither finished nor handed back. */
  runs(attempt: Attempt): boolean {
    return this.#running.has(attempt.assignment.fence);
  }

  /** Notes how an attempt has ended, and has it reported. */
  finish(attempt: Attempt, report: Report): void {
    const { fence, broadcast } = attempt.assignment;
    if (this.#running.delete(fence)) {
      this.taken -= broadcast ? 0 : 1;
      if (!attempt.abandoned) {
        this.#queue(attempt, report);
      }
      this.shared.freed();
    } // else it was handed back before
    if (report.to === "completions" && attempt.finished && attempt.workflow?.leftovers.isEmpty) {
      // The discarded hash tables of `#running` keep each attempt alive until a full garbage collection, and the
      // workflow is most of that memory. A late step gets a new workflow, which is closed too.
      attempt.workflow = undefined;
    }
  }

  /** Reports an attempt whose handler hangs, and keeps its slot. */
  abandon(attempt: Attempt, report: Report): void {
    attempt.abandoned = true;
    this.#queue(attempt, report);
    this.wake(); // a shutdown does not wait for it
  }

  #queue(attempt: Attempt, report: Report): void {
    this.#unconfirmed.add(attempt.assignment.fence);
    this.#unsent.push([attempt, report]);
    this.ended.ring();
  }

  /** Stops the handlers that the masters name. */
  abort(aborts: Json[] = []): void {
    aborts.forEach(({ fence, reason }) => this.#running.get(fence)?.stop(reason || "lost"));
  }

  /** Returns the fences of handlers that keep a slot though their task was taken from them. */
  stuck(): string[] {
    const stuck = this.running().filter((a) => isStuck(a, STUCK) && !a.assignment.broadcast);
    return stuck.map((a) => a.assignment.fence);
  }

  /** Returns the attempts whose handlers run. */
  running(): Attempt[] {
    return [...this.#running.values()];
  }

  /** Returns the fences of everything that no master has confirmed. */
  held(): string[] {
    return [...this.#running.keys(), ...[...this.#unconfirmed].filter((fence) => !this.#running.has(fence))];
  }

  /** Returns the fences that `held` does, without those of attempts that wait to begin. */
  begun(): string[] {
    return this.held().filter((fence) => this.#running.get(fence)?.epoch === undefined);
  }

  /**
   * Returns for how many tasks to ask, which may be none.
   *
   * The masters know the slots and what holds them, so they may be asked for all, also ahead of time:
   * they give what is free by then, and a broadcast in any case. Only of handlers that go on though
   * their task was taken from them, and of other clusters, they know nothing.
   */
  room(): number {
    const unknown = this.shared.shared || this.running().some((a) => a.stopReason);
    return unknown ? Math.max(this.shared.free, 0) : this.slots;
  }

  /** Returns those of the attempts just taken for which there is no slot. */
  excess(fresh: Attempt[]): Attempt[] {
    const { free } = this.shared;
    return free < 0 ? fresh.filter((a) => !a.assignment.broadcast).slice(free) : [];
  }

  /** Waits until a slot is free. */
  async roomy(seconds: number): Promise<boolean> {
    await this.#until(() => this.shared.free > 0, seconds);
    return this.shared.free > 0;
  }

  /** Returns the reports that the next request has room for. */
  nextReports(): Ended[] {
    let size = 0;
    let count = 0;
    for (const [, { body }] of this.#unsent) {
      size += sizeOf(body);
      if (count === MAX_REPORTS || (count > 0 && size > MAX_BYTES)) {
        break;
      }
      count++;
    }
    return this.#unsent.splice(0, count);
  }

  /** Takes back reports that may not have arrived. */
  again(ended: Ended[]): void {
    this.#unsent = [...ended, ...this.#unsent];
    this.ended.ring();
  }

  /** Notes that a master has answered the reports with these fences. */
  settle(fences: string[]): void {
    fences.forEach((fence) => this.#unconfirmed.delete(fence));
    this.#changed.ring();
  }

  /** Waits until no handler runs, apart from those that are ignored. false: the time was over, or haste fired. */
  async idle(seconds: number, ignored: (attempt: Attempt) => boolean, haste?: AbortSignal): Promise<boolean> {
    const isIdle = (): boolean => this.running().every(ignored);
    const wake = (): void => this.#changed.ring();
    haste?.addEventListener("abort", wake);
    await this.#until(() => isIdle() || haste?.aborted === true, seconds);
    haste?.removeEventListener("abort", wake);
    return isIdle();
  }

  /** Waits until the masters have every report. */
  async quiet(seconds: number): Promise<boolean> {
    const over = (): boolean => this.#unconfirmed.size === 0;
    await this.#until(over, seconds);
    return over();
  }

  /** Hands back what still runs, apart from what is kept, and returns the attempts that were not reported before. */
  releaseAll(keeps: (attempt: Attempt) => boolean = () => false): Attempt[] {
    const left = this.running().filter((attempt) => !keeps(attempt));
    const unreported = left.filter((attempt) => !attempt.abandoned);
    for (const attempt of left) {
      this.finish(attempt, released(attempt));
      attempt.abandoned = true;
    }
    return unreported;
  }

  async #until(over: () => boolean, seconds: number): Promise<void> {
    for (const end = now() + seconds; !over() && now() < end; ) {
      await this.#changed.wait(end - now());
    }
  }
}

/** Returns about how many bytes of a request a report takes. */
export function sizeOf(body: Json): number {
  return body.result?.length ?? (body.error || body.suspend || body.restart || body.detail ? Buffer.byteLength(JSON.stringify(body)) : 0);
}
