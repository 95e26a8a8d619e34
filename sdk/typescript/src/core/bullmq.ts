/** Provides hints for applications that migrate from BullMQ. */

import { log } from "./log.js";

/** Advice for each BullMQ option that Taskraft does not simply offer under another name. */
export const OPTION_HINTS: Readonly<Record<string, string>> = {
  repeat: "use client().schedule(name, cron, call)",
  limiter: 'use task(kind, { rate: "10/s" }, handler), or client().queues.update(name, { rate }) for a whole queue',
  concurrency: "use maxRunning in task(kind, options, handler) for all workers together, or a worker's option slots",
  lifo: "use a higher priority",
  parent: "use the option after of the parent task",
  debounce: 'use uniqueKey with onExisting: "replace"',
  defaultJobOptions: "pass them to task(kind, options, handler)",
};

/**
 * Adds a getter to a class for each BullMQ method in `remedies`. The getter logs the remedy once, and returns
 * undefined, because applications may test whether the method exists. The remedy goes to the log, because a process
 * warning would be emitted only after the TypeError that follows.
 */
export function hintAtMethods(type: { prototype: object }, remedies: Record<string, string>): void {
  for (const [name, remedy] of Object.entries(remedies)) {
    let logged = false;
    Object.defineProperty(type.prototype, name, {
      configurable: true,
      get(this: object): undefined {
        if (!logged && this !== type.prototype) {
          logged = true;
          log(`${name}() is a method of BullMQ: use ${remedy}`);
        }
        return undefined;
      },
      set(this: object, value: unknown): void {
        Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
      },
    });
  }
}
