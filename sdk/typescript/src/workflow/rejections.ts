/**
 * This module keeps the failure of a step or a wait from ending the process as an unhandled rejection. The handler may
 * await the failed branch later, or never.
 */

import { nextTick } from "node:process";
import { setTimeout } from "node:timers";
import * as v8 from "node:v8";

import { hasHooks, isOwn, unobserved } from "./promises.js";

/** How long a branch may take to rethrow an error from `expectLateRejection`. */
const CLEANUP_SECONDS = 600;

const expected = new Set<unknown>();
const late = new WeakSet<object>();
let lateTimer: NodeJS.Timeout | undefined;
let users = 0;

/**
 * Keeps `error` from counting as an unhandled rejection. The caller must call this from a microtask, just before the
 * error passes through the handler's promises.
 */
export function expectRejection(error: unknown): void {
  if (expected.size === 0) {
    (hasHooks() ? markAsHandled : listen)();
  }
  expected.add(error);
}

/**
 * Marks as handled every promise that settles until the microtask queue is empty. The application's
 * `unhandledRejection` listeners are not called for these promises.
 */
function markAsHandled(): void {
  const settled: Promise<unknown>[] = [];
  const stop = v8.promiseHooks.onSettled((promise) => settled.push(promise));
  nextTick(() => {
    stop();
    expected.clear();
    unobserved(() => settled.forEach(silence));
  });
}

/**
 * Marks a promise as handled. A `Durable` needs its own method, because it would take `catch` as a sign that the
 * handler awaits it.
 */
function silence(promise: Promise<unknown> & { silence?(): void }): void {
  if (isOwn(promise) && promise.silence) {
    promise.silence();
  } else if (promise.constructor === Promise) {
    promise.catch(() => undefined);
  }
}

/**
 * Keeps `error` from ending the process even if a branch rethrows it after an asynchronous cleanup, and returns the
 * error. The application's `unhandledRejection` listeners do see such a rejection.
 */
export function expectLateRejection(error: Error): Error {
  late.add(error);
  if (!lateTimer?.refresh()) {
    const stop = useListener();
    lateTimer = setTimeout(() => (stop(), (lateTimer = undefined)), 1000 * CLEANUP_SECONDS).unref();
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

/**
 * Ignores unhandled rejections of the expected errors for a short time. It is the fallback for a runtime without
 * promise hooks.
 */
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
