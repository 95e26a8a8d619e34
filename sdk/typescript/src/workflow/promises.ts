/** Finding the promise of a combinator over waits with V8's promise hooks. A runtime without these hooks finds none. */

import { nextTick } from "node:process";
import * as v8 from "node:v8";

/** The state of a promise. */
export interface Trace {
  /** Higher for a promise that was traced later. */
  readonly serial: number;
  settled: boolean;
  /** Whether something has awaited it, or called its `then`, since it was traced. */
  subscribed: boolean;
  /** Called when it settles. `isReplayable`: a step or a wait has caused that, and not a timer or other I/O. */
  onSettled?: (isReplayable: boolean) => void;
}

const MAX_UNSUBSCRIBED = 64;

const traces = new WeakMap<object, Trace>();
const owned = new WeakSet<object>();
let serial = 0;
let internal = false;
let unsubscribed: object[] = []; // pending promises since the microtask began, or the latest `own`
let entered = 0; // how many of the last ones no `await` or `then` has followed
let isDurableTurn = false;
let areHooksOn = false;
let areHooksNew = false; // they were turned on while the running code ran
let combinatorsSeen = 0;
let supported: boolean | undefined;

function init(promise: object, parent: object | undefined): void {
  const trace = parent && traces.get(parent);
  if (trace) {
    trace.subscribed = true;
  }
  if (internal) {
    return;
  }
  if (parent) {
    forget(parent);
    entered = 0;
    return;
  }
  entered++;
  unsubscribed.push(promise);
  if (unsubscribed.length > MAX_UNSUBSCRIBED) {
    unsubscribed.shift();
  }
}

function settled(promise: object): void {
  const trace = traces.get(promise);
  forget(promise);
  if (trace) {
    trace.settled = true;
    trace.onSettled?.(isDurableTurn);
  }
}

/** Notes that a step or a wait causes what happens until no microtask is left. */
export function noteDurableTurn(): void {
  if (areHooksOn && !isDurableTurn) {
    isDurableTurn = true;
    queueMicrotask(endTurnAfterMicrotasks);
  }
}

function endTurnAfterMicrotasks(): void {
  nextTick(() => (isDurableTurn = false));
}

function forget(promise: object): void {
  if (unsubscribed.at(-1) === promise) {
    unsubscribed.pop();
    entered = Math.max(entered - 1, 0);
  }
}

/** Forgets the promises that the running code has made. */
export function forgetAll(): void {
  areHooksNew = false;
  entered = 0;
  if (unsubscribed.length > 0) {
    unsubscribed = [];
  }
}

/** Reports whether the runtime has promise hooks. */
export function hasHooks(): boolean {
  if (supported === undefined) {
    supported = false;
    try {
      const stop = v8.promiseHooks.onInit(() => (supported = true));
      void Promise.resolve();
      stop();
    } catch {
      supported = false;
    }
  }
  return supported;
}

/** Returns a function that turns hooks on until its result is called. Hooks slow down every promise of the thread. */
export function sharedHooks(create: () => Function): () => () => void {
  let users = 0;
  let unhook: Function | undefined;
  const release = (): void => {
    users--;
    if (users === 0) {
      unhook?.();
      forgetAll();
    }
  };
  return () => {
    users++;
    if (users === 1 && hasHooks()) {
      unhook = create();
    }
    return release;
  };
}

/** Makes `combinator` and `traceOf` work until the returned function is called. */
export const useHooks = sharedHooks(() => {
  const stop = v8.promiseHooks.createHook({ init, before: forgetAll, settled });
  areHooksOn = true;
  areHooksNew = true;
  return () => {
    areHooksOn = false;
    stop();
  };
});

/** Calls `done` when the running code has awaited something, and tells it whether that code has passed a step or a wait to a combinator. */
export function afterRunningCode(done: (hasCombined: boolean) => void): void {
  const seenBefore = combinatorsSeen;
  queueMicrotask(() => done(combinatorsSeen > seenBefore));
}

/** Runs code of a handler. */
export function observed<T>(act: () => T): T {
  return runAs(false, act);
}

/** Runs code of this package, whose promises are not the handler's. */
export function unobserved<T>(act: () => T): T {
  return runAs(true, act);
}

function runAs<T>(ours: boolean, act: () => T): T {
  const outer = internal;
  internal = ours;
  try {
    return act();
  } finally {
    internal = outer;
  }
}

/** Reports whether the running code was called by `unobserved`. */
export function isInternal(): boolean {
  return internal;
}

/** Marks a pending promise that this package gives to a handler. */
export function own<P extends object>(promise: P): P {
  owned.add(promise);
  forgetAll();
  return promise;
}

/** Reports whether `own` has marked a promise. */
export function isOwn(promise: object): boolean {
  return owned.has(promise);
}

/** Returns the promise of the combinator that is subscribing to its members. The language makes it just before that. */
export function combinator(): object | undefined {
  combinatorsSeen++;
  return unsubscribed.at(-1);
}

/** Returns the trace of a pending promise. */
export function traceOf(promise: object): Trace {
  if (!traces.has(promise)) {
    serial++;
    traces.set(promise, { serial, settled: false, subscribed: false });
  }
  return traces.get(promise)!;
}

/** Returns the traces of the async functions that the running code has entered, and that have not awaited anything yet. */
export function enteredFunctions(): Trace[] {
  return entered === 0 ? [] : unsubscribed.slice(-entered).map(traceOf);
}

/** Reports whether `enteredFunctions` may lack a function, because the hooks were off when it was entered. */
export function mayHaveMissedFunctions(): boolean {
  return !areHooksOn || areHooksNew;
}
