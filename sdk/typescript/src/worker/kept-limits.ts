/** The limits on a worker's waiting handlers, in all its clusters together. */

import { setTimeout } from "node:timers";

import { now } from "../core/pause.js";
import type { Attempt } from "../handler/attempt.js";
import type { KeptHandler } from "./kept.js";

const EXTRA_SECOND_RUNS = 1000; // beyond maxKept
const MIDDLEWARE_DELAY = 0.1; // seconds after which middleware may be waiting for a lock of a kept handler

/** What a kept handler takes. */
export interface Claim {
  bytes: number;
  /** It has a thread or a process. */
  readonly isolated: boolean;
  /** From when on it is dropped if middleware delays another handler. */
  readonly yieldsAt: number;
}

/** Kept handlers, the oldest first. */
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

/** @internal Decides which handlers stay in memory, and which may hold a slot. */
export class KeptLimits {
  readonly #evictable = new HandlerGroup();
  readonly #secondRuns = new HandlerGroup();
  /** The second runs that hold a slot, because they cannot be kept. */
  readonly slotHolders = new Set<Attempt>();
  readonly #inMiddleware = new Map<Attempt, number>(); // since when, the oldest first
  #checkIsDue = false;

  constructor(
    readonly maxKept: number,
    readonly maxBytes: number,
    readonly slots: number,
  ) {}

  /** How many more handlers may hold a slot. Half of the slots remain for other tasks. */
  get freeHolds(): number {
    return Math.max(this.slots >> 1, 1) - this.slotHolders.size;
  }

  /** Reports whether evicting others can make room for a handler. */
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

  /** Counts a handler's buffered output. */
  grow(handler: KeptHandler, bytes: number): void {
    const group = this.#secondRuns.claims.has(handler) ? this.#secondRuns : this.#evictable;
    group.claims.get(handler)!.bytes += bytes;
    group.bytes += bytes;
    this.#evict();
    if (this.#secondRuns.bytes > this.maxBytes) {
      void handler.wake(); // its next attempt sends the output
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
    return now() >= Math.max(since + MIDDLEWARE_DELAY, yieldsAt);
  }

  #checkMiddlewareSoon(): void {
    if (!this.#checkIsDue && this.#inMiddleware.size > 0 && this.#evictable.claims.size + this.#secondRuns.claims.size > 0) {
      this.#checkIsDue = true;
      setTimeout(() => this.#checkMiddleware(), (1000 * MIDDLEWARE_DELAY) / 2).unref();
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
