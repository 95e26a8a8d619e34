/**
 * Detects when the code of a handler runs, so that the watchdog can distinguish a busy handler from a hung handler.
 *
 * A timer or a socket keeps the async context of the handler that created it, even after the handler has stopped using
 * it. Such background resources do not count as activity, nor does anything that their callbacks start.
 */

import { createHook, executionAsyncResource } from "node:async_hooks";
import * as v8 from "node:v8";

import { runningTask } from "../core/tracking.js";

/** The properties that identify the type of one of Node's async resources. */
interface Resource {
  /** Exists only on a timer. The value is null unless the timer repeats. */
  _repeat?: number | null;
  hasRef?(): boolean;
  /** Exists only on the handle of a socket or a pipe. */
  readStart?: unknown;
}

/**
 * Resets an attempt's `idleSeconds` whenever its code runs, until the returned function is called. The hooks slow down
 * every promise in the process.
 */
export function watchActivity(): () => void {
  const background = new WeakSet<Resource>();
  // Maps each process.nextTick callback to the socket whose callback has scheduled it.
  const tickSources = new WeakMap<Resource, Resource>();
  // Maps each promise to the attempt whose own code has created it, if any.
  const promiseOwners = new WeakMap<object, object | undefined>();

  const currentSource = (): Resource => {
    const resource = executionAsyncResource();
    return tickSources.get(resource) ?? resource;
  };

  const noteActivity = (): object | undefined => {
    const attempt = runningTask()?.attempt.deref();
    const source = currentSource();
    if (!attempt || background.has(source) || isBackgroundTimer(source)) {
      return undefined;
    }
    attempt.idleSeconds = 0;
    return attempt;
  };

  const hook = createHook({
    init(_id: number, type: string, _trigger: number, resource: object): void {
      const owner = noteActivity();
      if (type === "PROMISE") {
        promiseOwners.set(resource, owner);
      }
      if (type === "TickObject" && currentSource().readStart) {
        tickSources.set(resource, currentSource());
      } else if (!owner && runningTask()) {
        background.add(resource);
      }
    },
    before: noteActivity,
  }).enable();

  // A socket that settles the promises of other code is a pooled connection, so it counts as a background resource.
  const stopSettled = v8.promiseHooks.onSettled((promise) => {
    const source = currentSource();
    if (source.readStart && promiseOwners.has(promise) && promiseOwners.get(promise) !== runningTask()?.attempt.deref()) {
      background.add(source);
    }
  });

  return () => {
    hook.disable();
    stopSettled();
  };
}

/**
 * Reports whether a resource is a timer that repeats, or that does not keep the process alive, like the timers inside
 * `fetch`.
 */
function isBackgroundTimer(resource: Resource): boolean {
  return resource._repeat !== undefined && (resource._repeat !== null || resource.hasRef?.() === false);
}
