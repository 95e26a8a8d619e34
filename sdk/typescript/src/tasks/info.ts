/** Converts a task's record, and decodes the task's input and result. */

import { toRecord } from "../core/convert.js";
import { Refused, TaskCancelled, TaskDead } from "../core/errors.js";
import type { TaskRecord, TaskSpecRecord } from "../core/records.js";
import { guard, inline } from "../core/size-limits.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";

/**
 * A task's record, with its input and result decoded. A task from a list has no `input` and no `value`, unless the list
 * was requested with `full`.
 */
export interface TaskInfo<Result = unknown> extends TaskRecord {
  /** The task's current state, such as "READY" or "SUCCEEDED". */
  state: NonNullable<TaskRecord["state"]>;
  /** The task's payload and options. */
  spec: TaskSpecRecord;
  /** The name of the task's queue. */
  queue: string;
  /** The task's kind, which selects its handler. */
  kind: string;
  /** The decoded payload. It is undefined if the payload is not JSON, in which case `spec.payload` has the bytes. */
  input: unknown;
  /** The handler's decoded result. It is undefined if the result is not JSON, in which case `result` has the bytes. */
  value: Result | undefined;
}

/** @internal Converts a task from the API's JSON to a TaskInfo. With `keys`, it decrypts the input and the result. */
export function toInfo<Result>(json: Json, keys?: Keys): TaskInfo<Result> {
  const { spec = {} } = json;
  const read = (role: "payload" | "result", data: string | undefined, type: string | undefined): unknown => {
    const plain = keys && data ? keys.open(role, spec, { data, type }) : { data, type };
    try {
      return decodeContent(plain);
    } catch {
      return undefined; // a payload or a result need not be JSON
    }
  };
  const info = Object.assign(toRecord<TaskInfo<Result>>("Task", { ...json, spec }), {
    queue: spec.queue ?? "",
    kind: spec.kind ?? "",
    input: read("payload", spec.payload, spec.content_type),
    value: read("result", json.result, json.result_content_type),
  });
  guard(info, "input", spec, "payload");
  guard(info, "value", json, "result");
  return info;
}

/**
 * @internal Returns the decoded result from the record of a finished task. Throws TaskDead or TaskCancelled if the task
 * has not succeeded, and Refused if the result cannot be read.
 */
export function resultOf(record: Json, keys?: Keys): unknown {
  if (record.state === "DEAD") {
    throw new TaskDead(record);
  }
  if (record.state === "CANCELLED") {
    throw new TaskCancelled(record);
  }
  if (record.result_restricted) {
    throw new Refused(403, { reason: "NO_RIGHT", detail: `the result of task ${record.id} needs the role read on its queue` });
  }
  const result = { data: inline(record, "result"), type: record.result_content_type };
  return decodeContent(keys && !record.broadcast ? keys.open("result", record.spec ?? {}, result) : result);
}
