/** Hints for programs that come from BullMQ. */

import { log } from "./log.js";

/** The remedies for options that have no counterpart with another name. */
export const OPTION_HINTS: Readonly<Record<string, string>> = {
  repeat: "use client().schedule(name, cron, call)",
  limiter: "use client().queues.update(name, { rate })",
  lifo: "use a higher priority",
  parent: "use the option after of the parent task",
  debounce: 'use uniqueKey with onExisting: "replace"',
  defaultJobOptions: "pass them to task(kind, options, handler)",
};

/**
 * Logs a remedy, once, when a program reads a method of BullMQ from an instance of a class. The method stays undefined,
 * because programs may test for it. A process warning would be too late for the TypeError that follows.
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
