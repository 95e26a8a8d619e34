/**
 * Records the encryption keys of the task definitions in this process. Callers that name a task only by its kind, id or
 * unique key look up the keys here.
 */

import { shared } from "../core/shared.js";
import type { Binding, Keys } from "./keys.js";

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    /** The keys of the task definitions, by kind and then by queue. */
    definedKeys?: Map<string, Map<string, Keys>>;
  }
}

/**
 * @internal Registers the keys of a definition. They replace the keys of an earlier definition with the same kind and
 * queue.
 */
export function defineKeys({ kind = "", queue }: Binding, keys: Keys): void {
  shared.definedKeys ??= new Map();
  const byQueue = shared.definedKeys.get(kind) ?? new Map<string, Keys>();
  byQueue.set(queue || "default", keys);
  shared.definedKeys.set(kind, byQueue);
}

/**
 * @internal Reports whether a definition of this kind has keys. If `kind` is undefined, a definition of any kind
 * counts.
 */
export function hasDefinedKeys(kind: string | undefined): boolean {
  return kind ? shared.definedKeys?.has(kind) === true : shared.definedKeys !== undefined;
}

/**
 * @internal Returns the keys that are defined for a kind in exactly this queue. The same kind in another queue may
 * belong to another application.
 */
export function keysInQueue({ kind = "", queue }: Binding): Keys | undefined {
  return shared.definedKeys?.get(kind)?.get(queue || "default");
}

/**
 * @internal Returns the keys for a task that is known to be encrypted. It falls back to the kind's keys in any queue,
 * because the submitter may have overridden the queue.
 */
export function keysOfEncrypted(task: Binding): Keys | undefined {
  const [first] = shared.definedKeys?.get(task.kind ?? "")?.values() ?? [];
  return keysInQueue(task) ?? first;
}
