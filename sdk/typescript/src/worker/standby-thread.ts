/** The thread of standby.ts. */

import type { MessagePort } from "node:worker_threads";

import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Masters } from "../transport/masters.js";
import type { Roster } from "../transport/members.js";
import type { Settings } from "../transport/settings.js";
import { Vitals } from "./shared-state.js";

const OVERDUE = 0.4; // of the TTL; the worker's own heartbeat is due after a third
const BLOCKED = 2; // seconds without a tick of the worker's clock
const BUSY = 0.15; // of a core. A blocked process that uses more is computing
const LONGEST_GRACE = 3600; // seconds for which the masters wait for a handler after its timeout

/** The session of a worker in one cluster. */
export interface Session {
  settings: Settings;
  roster: Roster;
  id: string;
  boot: string;
  memory: SharedArrayBuffer;
}

/** Begins to keep a session, or without one stops it. */
export interface Order {
  key: number;
  session?: Session | undefined;
  /** A last report to send for the session instead. The thread then sets `sent[0]` to 1. */
  report?: { body: Json; patience: number; sent: Int32Array };
}

/** Follows the orders of the workers. `clock` is one moment on their clock and on the wall clock. */
export function keep(port: MessagePort, clock: { now: number; date: number }): void {
  const offset = clock.now + (Date.now() - clock.date) / 1000 - now(); // some runtimes give a thread its own origin
  const kept = new Map<number, AbortController>();
  port.on("message", ({ key, session, report }: Order) => {
    kept.get(key)?.abort();
    kept.delete(key);
    if (session && report) {
      void send(session, report);
    } else if (session) {
      kept.set(key, new AbortController());
      void beat(session, () => now() + offset, kept.get(key)!.signal);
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

async function beat(session: Session, clock: () => number, signal: AbortSignal): Promise<void> {
  const vitals = new Vitals(session.memory);
  let masters: Masters | undefined;
  let usage = { time: clock(), cpu: cpuSeconds() }; // at the previous heartbeat
  while (!signal.aborted) {
    const { contact, ttl, until, supervises } = vitals;
    const sent = clock();
    if (sent >= contact + OVERDUE * ttl) {
      const isBlocked = supervises && sent >= vitals.tick + BLOCKED;
      const isComputing = cpuSeconds() - usage.cpu > BUSY * (sent - usage.time);
      usage = { time: sent, cpu: cpuSeconds() };
      // A blocked handler that computes does not hang. The worker's own watchdog judges the others.
      const grace = supervises && (isComputing || !isBlocked) ? LONGEST_GRACE : 0;
      if (sent < until + grace) {
        try {
          masters ??= connect(session);
          await heartbeat(masters, session, vitals, isBlocked, signal);
          vitals.contact = sent;
        } catch {
          // The worker's own heartbeat meets the same error, and acts on it.
        }
      }
    }
    // Often, because the masters may name a shorter TTL than was assumed.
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
