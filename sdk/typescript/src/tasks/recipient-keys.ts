/** Finds the encryption keys for a signal or a request whose sender has not passed the task's definition. */

import { Refused } from "../core/errors.js";
import { SEALED } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { hasDefinedKeys, keysOfEncrypted } from "../sealed/registry.js";
import { query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";
import { type ByKey, inScope } from "./key-scope.js";

/**
 * @internal Returns this process's keys for a task, or undefined if the task is not encrypted. To find out, it reads
 * the task's record. The read is skipped if no definition with keys could match the task. `name` is the name of the
 * signal.
 */
export async function findKeys(masters: Masters, task: number | ByKey, name: string, options: RequestOptions): Promise<Keys | undefined> {
  if (!hasDefinedKeys(typeof task === "object" ? task.kind : undefined)) {
    return undefined;
  }
  try {
    const { spec = {} } = await (typeof task === "object" ? readByKey(masters, task, name, options) : masters.get(`/v1/tasks/${task}`, options));
    return spec.content_type === SEALED ? keysOfEncrypted(spec) : undefined;
  } catch (e) {
    // A look-up by unique key reports TASK_NOT_FOUND if the token has no permission to see the task.
    if (e instanceof Refused && (e.reason === "NO_RIGHT" || (e.reason === "TASK_NOT_FOUND" && typeof task === "object"))) {
      const advice = "if this token may not read the task's record, pass the task's definition as the option task";
      const detail = `${e.detail}; "${name}" was not sent, because its task may be encrypted: ${advice}`;
      throw new Refused(e.status, { reason: e.reason, detail, metadata: e.metadata });
    }
    throw e;
  }
}

async function readByKey(masters: Masters, task: ByKey, name: string, options: RequestOptions): Promise<Json> {
  const get = (path: string, more: Json = {}): Promise<Json> =>
    inScope(task, (scope) => masters.get(`${path}?${query({ unique_key: task.uniqueKey, ...scope, ...more })}`, options));
  try {
    return await get("/v1/tasks:find");
  } catch (e) {
    if (!(e instanceof Refused && e.reason === "TASK_NOT_FOUND")) {
      throw e;
    }
    // A repeated request can also address a finished task. Only the look-up of a value finds a finished task by its
    // key.
    const { id } = await get("/v1/tasks:value", { name }).catch(() => Promise.reject(e));
    return masters.get(`/v1/tasks/${id}`, options);
  }
}
