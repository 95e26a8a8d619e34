/**
 * Noticing when the code of a handler runs.
 *
 * A timer or a socket keeps the async context of the handler that created it, even after the handler has lost interest in
 * it. Such background resources do not count, nor does anything that their callbacks start.
 */

import { createHook, executionAsyncResource } from "node:async_hooks";
import * as v8 from "node:v8";

import { runningTask } from "../core/tracking.js";

/** The members by which Node's async resources are told apart. */
interface Resource {
  /** Only a timer has it. It is null unless the timer repeats. */
  _repeat?: number | null;
  hasRef?(): boolean;
  /** Only the handle of a socket or a pipe has it. */
  readStart?: unknown;
}

/** Resets `idleSeconds` of each attempt whose code runs, until the returned function is called. It slows down every promise. */
export function watchActivity(): () => void {
  const background = new WeakSet<Resource>();
  const tickSources = new WeakMap<Resource, Resource>(); // the socket whose callback has called process.nextTick
  const promiseOwners = new WeakMap<object, object | undefined>(); // the attempt, if its own code has created the promise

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

  // A socket that settles the promises of other code is a pooled connection.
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

/** Reports whether a resource is a timer that repeats, or that does not keep the process alive, as those inside `fetch`. */
function isBackgroundTimer(resource: Resource): boolean {
  return resource._repeat !== undefined && (resource._repeat !== null || resource.hasRef?.() === false);
}
