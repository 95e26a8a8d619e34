/** Supports looking up a task by its unique key or its request id. */

import * as is from "../core/checks.js";
import { asText } from "../core/coerce.js";
import { Refused } from "../core/errors.js";
import { lacks, REQUEST_ID_LOOKUP } from "../core/feature.js";
import type { Json } from "../core/values.js";
import { query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";
import { STATUS_PATH, tooOld } from "../transport/version-check.js";

/**
 * Narrows a look-up by unique key or request id, because those are unique only within a queue and kind. If several
 * tasks match, the look-up is rejected with KEY_AMBIGUOUS.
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

/** @internal Converts a key to a string. Throws a TypeError, with the key's `name`, if the key is missing or empty. */
export function keyOf(given: unknown, name = "unique key"): string {
  const key = asText(given);
  if (typeof key !== "string" || key === "") {
    throw new TypeError(`got the ${name} ${is.show(key)}, want a string that is not empty`);
  }
  return key;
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

/** @internal Returns the id of the newest task with a request id. Throws Refused if the cluster lacks the look-up. */
export async function findByRequestId(masters: Masters, requestId: string, { queue, kind }: KeyScope, request: RequestOptions): Promise<string> {
  const parameters = { request_id: keyOf(requestId, "request id"), queue: queue || undefined, kind: kind || undefined };
  try {
    return (await masters.get(`/v1/tasks:find?${query(parameters)}`, request)).id;
  } catch (e) {
    // An older master only reports an unknown parameter.
    if (e instanceof Refused && e.status === 400 && (await masters.get(STATUS_PATH, request)).feature_level < REQUEST_ID_LOOKUP) {
      throw tooOld(lacks("byRequestId()", REQUEST_ID_LOOKUP), REQUEST_ID_LOOKUP);
    }
    throw e;
  }
}
