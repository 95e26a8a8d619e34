/**
 * Noticing that a handler awaits ordinary I/O. It must not be suspended then, or that branch would be lost.
 *
 * Every wait for I/O ends in a promise that was made by `new Promise` or by Node itself, so V8's promise hooks can
 * count them. Runtimes without these hooks see no I/O.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers";
import * as v8 from "node:v8";

import type { Block } from "./block.js";

/** How long a promise may delay the handler's replay or suspension, in milliseconds. It may not be I/O at all. */
const IO_LIMIT = 10_000;

/** Libraries whose promises wait for other branches of the handler. */
const LIMITERS = /[\\/](p-(limit|map|queue|all)|async-(mutex|sema))[\\/]/;

/** Node's modules, apart from those whose async functions only await a promise of the caller. */
const NODE_IO = /^node:(?!(internal\/)?(assert|test_runner|diagnostics_channel))/;

/** Where code runs: in a handler whose I/O is watched, in a step, or in this package. */
interface Place {
  io?: Io;
  step?: string;
  block?: Block;
}

const places = new AsyncLocalStorage<Place>();
const ELSEWHERE: Place = {};
const owners = new WeakMap<object, Io>(); // of the promises that may be I/O
const races = new WeakMap<object, Race>();
let latestRace: Race | undefined;
let users = 0; // of places
let watched = 0;
let unhook: (() => void) | undefined;

/** A call of Promise.race or Promise.any. */
export interface Race {
  over: boolean;
}

/** The I/O that one handler awaits outside its steps. */
export class Io {
  readonly #awaited = new Map<object, number>(); // since when, oldest first
  readonly #overdue = new Set<object>();
  /** The races that have a step or a durable wait as a member. */
  readonly races = new Set<Race>();
  /** Whether the failure of a step or a wait is passing through the handler's promises. */
  rejecting = false;

  constructor(readonly changed: () => void) {}

  /** Whether a promise has taken too long, and is still pending. */
  get overdue(): boolean {
    return this.#overdue.size > 0;
  }

  /** Whether one of those races is undecided. */
  get racing(): boolean {
    this.races.forEach((race) => race.over && this.races.delete(race));
    return this.races.size > 0;
  }

  /** Calls a handler. Call `close` once when it has ended. */
  watch<T>(handler: () => T): T {
    users++;
    if (watched++ === 0) {
      try {
        unhook = v8.promiseHooks.createHook({ init, settled }) as () => void;
      } catch {
        unhook = undefined;
      }
    }
    return places.run({ io: this }, handler);
  }

  close(): void {
    if (--watched === 0 && typeof unhook === "function") {
      unhook();
    }
    release();
  }

  /** Returns for how many milliseconds I/O may still delay the handler; 0 if there is none. */
  left(): number {
    for (const [promise, since] of this.#awaited) {
      const left = since + IO_LIMIT - performance.now();
      if (left > 0) {
        return left;
      }
      this.#awaited.delete(promise);
      this.#overdue.add(promise);
    }
    return 0;
  }

  /** Keeps a failure from ending the process as an unhandled rejection: the handler may await its branch later. */
  expectRejections(): void {
    this.rejecting = true;
    setImmediate(() => (this.rejecting = false));
  }

  awaits(promise: object): void {
    if (!this.#awaited.has(promise) && !this.#overdue.has(promise)) {
      this.#awaited.set(promise, performance.now());
    }
  }

  settles(promise: object): void {
    if (this.#awaited.delete(promise) || this.#overdue.delete(promise)) {
      this.changed();
    }
  }
}

/** Keeps track of where code runs until the returned function is called. */
export function keepPlaces(): () => void {
  users++;
  return release;
}

/** On Node 20 an enabled AsyncLocalStorage slows down every promise, also those of tasks without steps. */
function release(): void {
  if (--users === 0 && !process.versions.bun && !process.versions.deno) {
    places.disable();
  }
}

function init(promise: object, parent: object | undefined): void {
  const io = places.getStore()?.io;
  if (!io) {
    return;
  }
  if (parent) {
    owners.get(parent)?.awaits(parent);
    return;
  }
  const [maker, caller] = makers();
  const name = maker?.getFileName() ? undefined : maker?.getFunctionName();
  latestRace = name === "race" || name === "any" ? { over: false } : undefined;
  if (latestRace) {
    races.set(promise, latestRace);
  } else if (name === "Promise" || name === "withResolvers" ? !LIMITERS.test(caller?.getFileName() ?? "") : NODE_IO.test(maker?.getFileName() ?? "")) {
    owners.set(promise, io);
  }
}

function settled(promise: object): void {
  if (places.getStore()?.io?.rejecting && Object.getPrototypeOf(promise) === Promise.prototype) {
    unwatched(() => queueMicrotask(() => void (promise as Promise<unknown>).catch(() => undefined)));
  }
  const race = races.get(promise);
  if (race) {
    race.over = true;
  }
  owners.get(promise)?.settles(promise);
  owners.delete(promise);
}

/** Returns the innermost frames of the code that is making a promise. */
function makers(): NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: NodeJS.CallSite[] } = {};
  try {
    Error.stackTraceLimit = 3;
    Error.prepareStackTrace = (_, frames) => frames;
    Error.captureStackTrace(holder, init);
    return Array.isArray(holder.stack) ? holder.stack.filter((frame) => frame.getFileName() !== "node:internal/promise_hooks") : [];
  } catch {
    return []; // Error is frozen
  } finally {
    Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
    Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  }
}

/** Returns the race that is subscribing to its promises right now, if it can be known. */
export function subscribingRace(): Race | undefined {
  const io = places.getStore()?.io;
  if (latestRace) {
    io?.races.add(latestRace);
  }
  return io && latestRace;
}

/** Runs code of this package, whose promises are not the handler's I/O. */
export function unwatched<T>(act: () => T): T {
  return places.getStore()?.io ? places.run(ELSEWHERE, act) : act();
}

/** Runs the function of a step. */
export async function insideStep(step: string, act: () => unknown): Promise<unknown> {
  users++;
  try {
    return await places.run({ step }, act);
  } finally {
    release();
  }
}

/** @internal Runs the function of a saga. */
export async function insideBlock<T>(block: Block, body: () => Promise<T>): Promise<T> {
  const place = places.getStore();
  if (place?.io) {
    return places.run({ ...place, block }, body); // it may never end, and `watch` keeps `places` in use
  }
  users++;
  try {
    return await places.run({ ...place, block }, body);
  } finally {
    release();
  }
}

/** @internal Returns the innermost saga whose function is running. */
export function runningBlock(): Block | undefined {
  return places.getStore()?.block;
}

/** Returns the name of the step whose function is running. */
export function runningStep(): string | undefined {
  return places.getStore()?.step;
}
