/**
 * Limits the handlers that a worker keeps in memory while their tasks are suspended, over all its clusters.
 * suspensions.ts explains kept handlers and second runs.
 */

import { setTimeout } from "node:timers";

import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import type { KeptHandler } from "./kept.js";

/**
 * How many handlers may stay in memory beyond `maxKept` if they are second runs, which are replays that give I/O more
 * time.
 */
const EXTRA_SECOND_RUNS = 1000;
/** Middleware that delays a handler for this long may be waiting for a lock, held by a suspended handler in memory. */
const MIDDLEWARE_DELAY_SECONDS = 0.1;

/** The resources that a handler uses while it stays in memory during a suspension. */
export interface Claim {
  bytes: number;
  /** Whether the handler occupies its own thread or process. */
  readonly isolated: boolean;
  /**
   * The time from which this handler may be discarded because another task is stuck in middleware. That middleware
   * may be waiting for a lock which the middleware around this handler still holds.
   */
  readonly yieldsAt: number;
}

/** A set of suspended handlers that stay in memory, oldest first, with the total of their bytes. */
class HandlerGroup {
  readonly claims = new Map<KeptHandler, Claim>();
  readonly isolated = new Set<KeptHandler>();
  bytes = 0;

  add(handler: KeptHandler, claim: Claim): void {
    this.claims.set(handler, claim);
    this.bytes += claim.bytes;
    if (claim.isolated) {
      this.isolated.add(handler);
    }
  }

  remove(handler: KeptHandler): void {
    this.bytes -= this.claims.get(handler)?.bytes ?? 0;
    this.claims.delete(handler);
    this.isolated.delete(handler);
  }
}

/** @internal Decides which waiting handlers stay in memory, and which may hold a slot. */
export class KeptLimits {
  readonly #evictable = new HandlerGroup();
  readonly #secondRuns = new HandlerGroup();
  /**
   * The second runs (replays that give I/O more time) that hold their slot during a wait, because their handlers cannot
   * stay in memory without a slot.
   */
  readonly slotHolders = new Set<Attempt>();
  /** The attempts that are in middleware, each with the time at which it entered, oldest first. */
  readonly #inMiddleware = new Map<Attempt, number>();
  #checkIsDue = false;

  constructor(
    readonly maxKept: number,
    readonly maxBytes: number,
    readonly slots: number,
  ) {}

  /** The number of additional waiting handlers that may hold a slot. Half of the slots are reserved for other tasks. */
  get freeHolds(): number {
    return Math.max(this.slots >> 1, 1) - this.slotHolders.size;
  }

  /** Reports whether a suspended handler can stay in memory, if necessary by evicting other handlers. */
  admits(claim: Claim, secondRun: boolean): boolean {
    const { claims, isolated, bytes } = this.#secondRuns;
    if (this.maxKept === 0 || bytes + claim.bytes > this.maxBytes || this.#mustYield(claim)) {
      return false;
    }
    const full = claims.size >= this.maxKept + EXTRA_SECOND_RUNS || (claim.isolated && isolated.size >= this.slots);
    return !(secondRun && full);
  }

  add(handler: KeptHandler, claim: Claim, secondRun: boolean): void {
    (secondRun ? this.#secondRuns : this.#evictable).add(handler, claim);
    this.#evict();
    this.#checkMiddlewareSoon();
  }

  remove(handler: KeptHandler): void {
    this.#evictable.remove(handler);
    this.#secondRuns.remove(handler);
  }

  /** Adds newly buffered output to the memory use of a suspended handler, and enforces the limits. */
  grow(handler: KeptHandler, bytes: number): void {
    const group = this.#secondRuns.claims.has(handler) ? this.#secondRuns : this.#evictable;
    group.claims.get(handler)!.bytes += bytes;
    group.bytes += bytes;
    this.#evict();
    if (this.#secondRuns.bytes > this.maxBytes) {
      // A replay that was started to let I/O finish cannot be evicted, so the handler is woken instead. Its next
      // attempt sends the output.
      void handler.wake();
    }
  }

  enterMiddleware(attempt: Attempt): void {
    if (!this.#inMiddleware.has(attempt) && !attempt.finished) {
      this.#inMiddleware.set(attempt, now());
      this.#checkMiddlewareSoon();
    }
  }

  leaveMiddleware(attempt: Attempt): void {
    this.#inMiddleware.delete(attempt);
  }

  #evict(): void {
    const group = this.#evictable;
    const exceeded = (): boolean => group.claims.size > this.maxKept || group.bytes + this.#secondRuns.bytes > this.maxBytes;
    while (group.isolated.size > this.slots) {
      const [oldest] = group.isolated;
      oldest!.drop();
    }
    while (group.claims.size > 0 && exceeded()) {
      const [oldest] = group.claims.keys();
      oldest!.drop();
    }
  }

  #mustYield({ yieldsAt }: Claim): boolean {
    const [since = Infinity] = this.#inMiddleware.values();
    return now() >= Math.max(since + MIDDLEWARE_DELAY_SECONDS, yieldsAt);
  }

  #checkMiddlewareSoon(): void {
    if (!this.#checkIsDue && this.#inMiddleware.size > 0 && this.#evictable.claims.size + this.#secondRuns.claims.size > 0) {
      this.#checkIsDue = true;
      setTimeout(() => this.#checkMiddleware(), (1000 * MIDDLEWARE_DELAY_SECONDS) / 2).unref();
    }
  }

  #checkMiddleware(): void {
    this.#checkIsDue = false;
    for (const [handler, claim] of [...this.#evictable.claims, ...this.#secondRuns.claims]) {
      if (this.#mustYield(claim)) {
        handler.drop();
      }
    }
    this.#checkMiddlewareSoon();
  }
}
