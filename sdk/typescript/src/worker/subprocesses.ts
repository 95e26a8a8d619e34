/**
 * Kills the subprocesses of handlers that outlast a shutdown, so that they do not run concurrently with the next
 * attempt.
 */

import type { ChildProcess } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";

import { runningTask } from "../core/tracking.js";
import type { Attempt } from "../handler/attempt.js";
import { Tree } from "../isolation/process-tree.js";

/** Maps each running subprocess to the attempt that has started it. */
const owners = new Map<ChildProcess, WeakRef<object>>();
let isTracking = false;

/**
 * Tracks the subprocesses of handlers from now on. When this process exits, the subprocesses of unfinished handlers are
 * killed.
 */
export function trackSubprocesses(): void {
  if (isTracking) {
    return;
  }
  isTracking = true;
  subscribe("child_process", (message) => {
    const child = (message as { process: ChildProcess }).process;
    const owner = runningTask()?.attempt;
    if (owner) {
      child.once("spawn", () => owners.set(child, owner));
      child.once("exit", () => owners.delete(child));
    }
  });
  // This listener must run first, because a later exit listener requeues the tasks.
  process.prependListener("exit", () => killSubprocesses(() => true));
}

/** Kills the tracked subprocesses of the matching attempts whose handlers still run, with their descendants. */
export function killSubprocesses(matches: (attempt: Attempt) => boolean): void {
  for (const [child, owner] of owners) {
    const attempt = owner.deref() as Attempt | undefined;
    if (!attempt?.running || !matches(attempt)) {
      continue;
    }
    if (process.platform === "win32") {
      child.kill("SIGKILL");
    } else {
      new Tree(child.pid!, false).kill();
    }
  }
}
