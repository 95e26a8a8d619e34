/**
 * Runs inside the standby thread, which sends heartbeats while a worker's event loop is blocked. standby.ts is the
 * worker's side.
 */

import type { MessagePort } from "node:worker_threads";

import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Masters } from "../transport/masters.js";
import type { Roster } from "../transport/members.js";
import type { Settings } from "../transport/settings.js";
import { Vitals } from "./shared-state.js";

/**
 * The thread sends a heartbeat after this fraction of the TTL without contact. The worker's own heartbeat is due after
 * a third of the TTL.
 */
const OVERDUE_TTL_FRACTION = 0.4;
/** The event loop counts as blocked after this time without a tick of the worker's clock. */
const BLOCKED_AFTER_SECONDS = 2;
/** A blocked process that uses more than this fraction of a CPU core is computing, not hung. */
const BUSY_CPU_FRACTION = 0.15;
/** The longest time for which the masters wait for a handler after its timeout. */
const MAX_GRACE_SECONDS = 3600;

/** The session of a worker in one cluster. */
export interface Session {
  settings: Settings;
  roster: Roster;
  id: string;
  boot: string;
  memory: SharedArrayBuffer;
}

/**
 * A command to the thread. With a `session`, the thread starts keeping that session alive. Without it, the thread stops
 * keeping the session with this `key`.
 */
export interface Order {
  key: number;
  session?: Session | undefined;
  /** If set, the thread sends this final report for the session instead of heartbeats, and then sets `sent[0]` to 1. */
  report?: { body: Json; patience: number; sent: Int32Array };
}

/**
 * Executes the commands that the workers send to `port`. `clock` gives the same instant on the workers' clock and on
 * the wall clock.
 */
export function keep(port: MessagePort, clock: { now: number; date: number }): void {
  // Some runtimes give each thread's clock its own origin, so the thread converts to the workers' clock.
  const offset = clock.now + (Date.now() - clock.date) / 1000 - now();
  const kept = new Map<number, AbortController>();
  port.on("message", ({ key, session, report }: Order) => {
    kept.get(key)?.abort();
    kept.delete(key);
    if (session && report) {
      void send(session, report);
    } else if (session) {
      kept.set(key, new AbortController());
      void runHeartbeats(session, () => now() + offset, kept.get(key)!.signal);
    }
  });
}

function connect({ settings, roster }: Session): Masters {
  const masters = new Masters(settings);
  masters.roster = roster;
  return masters;
}

function pathOf({ id }: Session, verb: string): string {
  return `/v1/workers/${encodeURIComponent(id)}:${verb}`;
}

async function send(session: Session, { body, patience, sent }: NonNullable<Order["report"]>): Promise<void> {
  try {
    await connect(session).call("POST", pathOf(session, "report"), { boot_id: session.boot, ...body }, { patience, answerTime: patience });
  } catch {
    // The masters requeue the tasks when the session expires.
  }
  Atomics.store(sent, 0, 1);
  Atomics.notify(sent, 0);
}

async function runHeartbeats(session: Session, clock: () => number, signal: AbortSignal): Promise<void> {
  const vitals = new Vitals(session.memory);
  let masters: Masters | undefined;
  let usage = { time: clock(), cpu: cpuSeconds() }; // the CPU time at the previous heartbeat
  while (!signal.aborted) {
    const { contact, ttl, until, supervises } = vitals;
    const sent = clock();
    if (sent >= contact + OVERDUE_TTL_FRACTION * ttl) {
      const isBlocked = supervises && sent >= vitals.tick + BLOCKED_AFTER_SECONDS;
      const isComputing = cpuSeconds() - usage.cpu > BUSY_CPU_FRACTION * (sent - usage.time);
      usage = { time: sent, cpu: cpuSeconds() };
      // A handler that blocks the event loop by computing is not hung, so it gets a grace period. While the event loop
      // is not blocked, the worker's own watchdog detects hung handlers.
      const grace = supervises && (isComputing || !isBlocked) ? MAX_GRACE_SECONDS : 0;
      if (sent < until + grace) {
        try {
          masters ??= connect(session);
          await heartbeat(masters, session, vitals, isBlocked, signal);
          vitals.contact = sent;
        } catch {
          // The worker's own heartbeat gets the same error, and handles it.
        }
      }
    }
    // The checks are frequent, because the masters may set a shorter TTL than the worker has assumed.
    await pause(Math.min(ttl / 10, 0.5), signal);
  }
  masters?.close();
}

async function heartbeat(masters: Masters, session: Session, vitals: Vitals, isBlocked: boolean, signal: AbortSignal): Promise<void> {
  const options = { patience: vitals.ttl / 3, answerTime: vitals.ttl / 3, signal };
  const call = (body: Json): Promise<unknown> => masters.call("POST", pathOf(session, "heartbeat"), { boot_id: session.boot, ...body }, options);
  if (!isBlocked) {
    await call({});
    return;
  }
  vitals.raiseEpoch();
  await call({ blocked: true, held: vitals.fences() }).finally(() => vitals.raiseEpoch());
}

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage?.() ?? { user: 0, system: 0 };
  return (user + system) / 1e6;
}
