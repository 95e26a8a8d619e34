/** The thread of keeper.ts. */

import type { MessagePort } from "node:worker_threads";

import { now, pause } from "../core/pause.js";
import { Masters } from "../transport/masters.js";
import type { Roster } from "../transport/roster.js";
import type { Settings } from "../transport/settings.js";

const OVERDUE = 0.4; // of the TTL; the worker's own heartbeat is due after a third

/** Begins to keep a session, or without one stops it. */
export interface Order {
  key: number;
  session?: { settings: Settings; roster: Roster; id: string; boot: string; memory: SharedArrayBuffer };
}

/** What a worker and the thread share. Times are seconds on the worker's clock. */
export class Vitals {
  readonly #cells: BigInt64Array; // microseconds

  constructor(readonly memory = new SharedArrayBuffer(24)) {
    this.#cells = new BigInt64Array(memory);
  }

  /** When the last heartbeat was sent that was answered: the masters have kept the tasks since then. */
  get contact(): number {
    return this.#read(0);
  }

  set contact(sent: number) {
    this.#write(0, Math.max(sent, this.contact));
  }

  get ttl(): number {
    return this.#read(1);
  }

  set ttl(seconds: number) {
    this.#write(1, seconds);
  }

  /** An event loop that is still blocked then counts as hung, and its session is allowed to expire. */
  get until(): number {
    return this.#read(2);
  }

  set until(moment: number) {
    this.#write(2, moment);
  }

  #read(cell: number): number {
    return Number(Atomics.load(this.#cells, cell)) / 1e6;
  }

  #write(cell: number, seconds: number): void {
    Atomics.store(this.#cells, cell, BigInt(Math.round(1e6 * Math.min(seconds, 1e12))));
  }
}

/** Follows the orders of the workers. `clock` is one moment on their clock and on the wall clock. */
export function keep(port: MessagePort, clock: { now: number; date: number }): void {
  const offset = clock.now + (Date.now() - clock.date) / 1000 - now(); // some runtimes give a thread its own origin
  const kept = new Map<number, AbortController>();
  port.on("message", ({ key, session }: Order) => {
    kept.get(key)?.abort();
    kept.delete(key);
    if (session) {
      kept.set(key, new AbortController());
      void beat(session, () => now() + offset, kept.get(key)!.signal);
    }
  });
}

async function beat(session: NonNullable<Order["session"]>, clock: () => number, signal: AbortSignal): Promise<void> {
  const vitals = new Vitals(session.memory);
  const path = `/v1/workers/${encodeURIComponent(session.id)}:heartbeat`;
  let masters: Masters | undefined;
  while (!signal.aborted) {
    const { contact, ttl, until } = vitals;
    const sent = clock();
    if (sent >= contact + OVERDUE * ttl && sent < until) {
      try {
        if (!masters) {
          masters = new Masters(session.settings);
          masters.roster = session.roster;
        }
        await masters.call("POST", path, { boot_id: session.boot }, { patience: ttl / 3, answerTime: ttl / 3, signal });
        vitals.contact = sent;
      } catch {
        // The worker's own heartbeat meets the same error, and acts on it.
      }
    }
    // Often, because the masters may name a shorter TTL than was assumed.
    await pause(Math.min(ttl / 10, 0.5), signal);
  }
  masters?.close();
}
