/** Supports looking up a task by its unique key. */

import * as is from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { Refused } from "../core/errors.js";
import type { Json } from "../core/values.js";

/**
 * Narrows a look-up by unique key, because a key is unique only within a queue and kind. If several tasks match, the
 * look-up is rejected with KEY_AMBIGUOUS.
 */
export interface KeyScope {
  /** Matches only a task that was submitted to this queue. */
  queue?: string | undefined;
  /** Matches only a task of this kind. Default: the kind of the option `task`, if that option is set. */
  kind?: string | undefined;
}

/** Identifies a task by the unique key that it holds. */
export interface ByKey extends KeyScope {
  /** The unique key with which the task was submitted. */
  uniqueKey: string;
}

/** @internal */
export const SCOPE: is.Shape<KeyScope> = { queue: is.text, kind: is.text };

/** @internal Converts a unique key to a string. Throws a TypeError if the key is missing or empty. */
export function keyOf(given: unknown): string {
  const uniqueKey = asText(given);
  if (typeof uniqueKey !== "string" || uniqueKey === "") {
    throw new TypeError(`got the unique key ${is.show(uniqueKey)}, want a string that is not empty`);
  }
  return uniqueKey;
}

/** @internal Validates a caller's look-up, and fills in `defaultKind` if the look-up names no kind. */
export function toByKey(given: ByKey, defaultKind?: string): ByKey {
  const uniqueKey = keyOf(given?.uniqueKey);
  const { queue, kind = defaultKind } = given;
  is.requireOptions("the look-up by unique key", { ...given, uniqueKey }, { ...SCOPE, uniqueKey: is.text });
  return { uniqueKey, queue, kind };
}

/**
 * @internal Sends a request with the scope's queue and kind. Older masters, whose unique keys are global, reject these
 * fields, so the request is then repeated without them.
 */
export async function inScope<T>({ queue, kind }: KeyScope, request: (fields: Json) => Promise<T>): Promise<T> {
  const fields = is.defined({ queue: queue || undefined, kind: kind || undefined });
  try {
    return await request(fields);
  } catch (e) {
    if (e instanceof Refused && e.reason === "MALFORMED_REQUEST" && Object.keys(fields).some((name) => e.message.includes(`"${name}"`))) {
      return request({});
    }
    throw e;
  }
}
