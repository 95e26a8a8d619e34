/** Keeping the failure of a step or a wait from ending the process. The handler may await its branch later, or never. */

import { nextTick } from "node:process";
import { setTimeout } from "node:timers";
import * as v8 from "node:v8";

import { hasHooks, isOwn, unobserved } from "./promises.js";

const CLEANUP_LIMIT = 600; // seconds

const expected = new Set<unknown>();
const late = new WeakSet<object>();
let lateTimer: NodeJS.Timeout | undefined;
let users = 0;

/** Call it from a microtask, just before an error passes through the handler's promises. */
export function expectRejection(error: unknown): void {
  if (expected.size === 0) {
    (hasHooks() ? markAsHandled : listen)();
  }
  expected.add(error);
}

/** Covers the promises that settle until no microtask is left. The application's listeners see nothing. */
function markAsHandled(): void {
  const settled: Promise<unknown>[] = [];
  const stop = v8.promiseHooks.onSettled((promise) => settled.push(promise));
  nextTick(() => {
    stop();
    expected.clear();
    unobserved(() => settled.forEach(silence));
  });
}

/** A Durable would take `catch` for a sign that the handler awaits it. */
function silence(promise: Promise<unknown> & { silence?(): void }): void {
  if (isOwn(promise) && promise.silence) {
    promise.silence();
  } else if (promise.constructor === Promise) {
    promise.catch(() => undefined);
  }
}

/** Also covers a branch that rethrows an error after an asynchronous cleanup. The application's listeners see that. */
export function expectLateRejection(error: Error): Error {
  late.add(error);
  if (!lateTimer?.refresh()) {
    const stop = useListener();
    lateTimer = setTimeout(() => (stop(), (lateTimer = undefined)), 1000 * CLEANUP_LIMIT).unref();
  }
  return error;
}

function listener(error: any): void {
  if (!expected.has(error) && !late.has(error) && !late.has(error?.cause) && process.listenerCount("unhandledRejection") === 1) {
    throw error;
  }
}

/** Listens for unhandled rejections until the returned function is called. */
function useListener(): () => void {
  if (users++ === 0) {
    process.on("unhandledRejection", listener);
  }
  return () => void (--users === 0 && process.off("unhandledRejection", listener));
}

function listen(): void {
  const stop = useListener();
  const stopAfter = (count: number): void => {
    if (expected.size > count) {
      setTimeout(stopAfter, 10, expected.size);
    } else {
      stop();
      expected.clear();
    }
  };
  setTimeout(stopAfter, 10, 0);
}
