/** Look-ups by unique key. */

import * as is from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { Refused } from "../core/errors.js";
import type { Json } from "../core/values.js";

/** A unique key belongs to its queue and kind. If several use a key, a look-up without them is refused with KEY_AMBIGUOUS. */
export interface KeyScope {
  /** Only a task that was submitted to this queue. */
  queue?: string | undefined;
  /** Only a task of this kind. Default: the kind of the option `task`, if there is one. */
  kind?: string | undefined;
}

/** The task that holds a unique key. */
export interface ByKey extends KeyScope {
  uniqueKey: string;
}

/** @internal */
export const SCOPE: is.Shape<KeyScope> = { queue: is.text, kind: is.text };

/** @internal Returns a unique key as text. Throws a TypeError if it is missing. */
export function keyOf(given: unknown): string {
  const uniqueKey = asText(given);
  if (typeof uniqueKey !== "string" || uniqueKey === "") {
    throw new TypeError(`got the unique key ${is.show(uniqueKey)}, want a string that is not empty`);
  }
  return uniqueKey;
}

/** @internal Checks a caller's look-up, and gives it a default kind. */
export function toByKey(given: ByKey, defaultKind?: string): ByKey {
  const uniqueKey = keyOf(given?.uniqueKey);
  const { queue, kind = defaultKind } = given;
  is.requireOptions("the look-up by unique key", { ...given, uniqueKey }, { ...SCOPE, uniqueKey: is.text });
  return { uniqueKey, queue, kind };
}

/** @internal Makes a request with the fields of a scope, and again without them for masters whose keys are global. */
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
