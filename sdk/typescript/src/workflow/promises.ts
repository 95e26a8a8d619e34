/**
 * This module uses V8's promise hooks to find promises that the SDK cannot otherwise see: the promise of a combinator
 * such as `Promise.race`, and the promises of the handler's async functions. In a runtime without the hooks, it finds
 * nothing.
 */

import { nextTick } from "node:process";
import * as v8 from "node:v8";

/** The tracked state of a promise. */
export interface Trace {
  /** A sequence number, which is higher for a promise that was traced later. */
  readonly serial: number;
  settled: boolean;
  /** Whether any code has awaited the promise, or called its `then`, since tracing began. */
  subscribed: boolean;
  /**
   * Is called when the promise settles. `isReplayable` is true if a step or a wait has settled the promise, and false
   * if a timer or other I/O has.
   */
  onSettled?: (isReplayable: boolean) => void;
}

const MAX_UNSUBSCRIBED = 64;

const traces = new WeakMap<object, Trace>();
const owned = new WeakSet<object>();
let serial = 0;
let internal = false;
/**
 * The pending promises without a subscriber that were created since the microtask began, or since `own` was last
 * called.
 */
let newPromises: object[] = [];
/** How many promises at the end of `newPromises` were created since the last `await` or `then`. */
let entered = 0;
let isDurableTurn = false;
let areHooksOn = false;
/** Whether the hooks were turned on in the middle of the code that is now running. */
let areHooksNew = false;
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
  newPromises.push(promise);
  if (newPromises.length > MAX_UNSUBSCRIBED) {
    newPromises.shift();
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

/**
 * Records that a step or a wait is delivering its result. A promise that settles before the microtask queue is empty then
 * counts as settled by that result, which a replay repeats, and not by I/O or a timer.
 */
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
  if (newPromises.at(-1) === promise) {
    newPromises.pop();
    entered = Math.max(entered - 1, 0);
  }
}

/** Forgets the promises that the running code has created so far. */
export function forgetAll(): void {
  areHooksNew = false;
  entered = 0;
  if (newPromises.length > 0) {
    newPromises = [];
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

/**
 * Returns a function that acquires a reference-counted set of promise hooks, and returns the matching release function.
 * `create` installs the hooks, and returns a function that removes them. Hooks slow down every promise in the thread,
 * so they are installed only while they have a user.
 */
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

/**
 * Turns on the hooks that `combinator` and `traceOf` need. The caller must call the returned function to release them.
 */
export const useHooks = sharedHooks(() => {
  const stop = v8.promiseHooks.createHook({ init, before: forgetAll, settled });
  areHooksOn = true;
  areHooksNew = true;
  return () => {
    areHooksOn = false;
    stop();
  };
});

/**
 * Calls `done` once the running code has yielded, as at an `await`. `hasCombined` is true if that code has passed a
 * step or a wait to a combinator.
 */
export function afterRunningCode(done: (hasCombined: boolean) => void): void {
  const seenBefore = combinatorsSeen;
  queueMicrotask(() => done(combinatorsSeen > seenBefore));
}

/** Runs `act` as handler code, whose promises the hooks track. */
export function observed<T>(act: () => T): T {
  return runWithInternalFlag(false, act);
}

/** Runs `act` as SDK code, whose promises are not attributed to the handler. */
export function unobserved<T>(act: () => T): T {
  return runWithInternalFlag(true, act);
}

function runWithInternalFlag<T>(ours: boolean, act: () => T): T {
  const outer = internal;
  internal = ours;
  try {
    return act();
  } finally {
    internal = outer;
  }
}

/** Reports whether the running code is SDK code inside `unobserved`. */
export function isInternal(): boolean {
  return internal;
}

/** Marks a pending promise as a promise that the SDK gives to a handler, and returns it. */
export function own<P extends object>(promise: P): P {
  owned.add(promise);
  forgetAll();
  return promise;
}

/** Reports whether `own` has marked a promise. */
export function isOwn(promise: object): boolean {
  return owned.has(promise);
}

/**
 * Returns the promise of the combinator that is now subscribing to its members. JavaScript creates that promise just
 * before it subscribes, so it is the newest promise without a subscriber.
 */
export function combinator(): object | undefined {
  combinatorsSeen++;
  return newPromises.at(-1);
}

/** Returns the trace of a pending promise, and starts to trace the promise if necessary. */
export function traceOf(promise: object): Trace {
  if (!traces.has(promise)) {
    serial++;
    traces.set(promise, { serial, settled: false, subscribed: false });
  }
  return traces.get(promise)!;
}

/** Returns the traces of the async functions that the running code has entered, and that have not awaited anything yet. */
export function enteredFunctions(): Trace[] {
  return entered === 0 ? [] : newPromises.slice(-entered).map(traceOf);
}

/** Reports whether `enteredFunctions` may lack a function, because the hooks were off when it was entered. */
export function mayHaveMissedFunctions(): boolean {
  return !areHooksOn || areHooksNew;
}
