/** The keys of the definitions in this process, for the callers that name a task by its kind, id or unique key. */

import { shared } from "../core/shared.js";
import type { Binding, Keys } from "./keys.js";

/** @internal */
declare module "../core/shared.js" {
  interface Shared {
    /** By kind and then by queue. */
    definedKeys?: Map<string, Map<string, Keys>>;
  }
}

/** @internal Notes the keys of a definition. They replace those of an earlier definition with this kind and queue. */
export function defineKeys({ kind = "", queue }: Binding, keys: Keys): void {
  shared.definedKeys ??= new Map();
  const byQueue = shared.definedKeys.get(kind) ?? new Map<string, Keys>();
  byQueue.set(queue || "default", keys);
  shared.definedKeys.set(kind, byQueue);
}

/** @internal Reports whether a definition has keys: a definition of this kind, or without a kind any definition. */
export function hasDefinedKeys(kind: string | undefined): boolean {
  return kind ? shared.definedKeys?.has(kind) === true : shared.definedKeys !== undefined;
}

/** @internal Returns the keys that are defined for a kind in a queue. Another queue may belong to another application. */
export function keysInQueue({ kind = "", queue }: Binding): Keys | undefined {
  return shared.definedKeys?.get(kind)?.get(queue || "default");
}

/** @internal Returns the keys for a task that is known to be encrypted. Its submitter may have chosen another queue. */
export function keysOfEncrypted(task: Binding): Keys | undefined {
  const [first] = shared.definedKeys?.get(task.kind ?? "")?.values() ?? [];
  return keysInQueue(task) ?? first;
}
