/** A task's record with its input and result. */

import { toRecord } from "../core/convert.js";
import { Refused, TaskCancelled, TaskDead } from "../core/errors.js";
import type { TaskRecord, TaskSpecRecord } from "../core/records.js";
import { guard, inline } from "../core/size-limits.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";

/** All that the masters know of a task. Lists leave out the input and the value. */
export interface TaskInfo<Result = unknown> extends TaskRecord {
  state: NonNullable<TaskRecord["state"]>;
  spec: TaskSpecRecord;
  queue: string;
  kind: string;
  /** The payload, decoded. undefined if it is not JSON: `spec.payload` has its bytes. */
  input: unknown;
  /** What the handler returned. undefined if that is not JSON: `result` has its bytes. */
  value: Result | undefined;
}

/** @internal Converts a task of the API's JSON. */
export function toInfo<Result>(json: Json, keys?: Keys): TaskInfo<Result> {
  const { spec = {} } = json;
  const read = (role: "payload" | "result", data: string | undefined, type: string | undefined): unknown => {
    const plain = keys && data ? keys.open(role, spec, { data, type }) : { data, type };
    try {
      return decodeContent(plain);
    } catch {
      return undefined; // any bytes may be a payload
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

/** @internal Returns the result out of the record of a task that has ended, or throws why there is none. */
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
