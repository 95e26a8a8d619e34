/**
 * This module reads the inputs of the running task, which are the tasks that came before it. It also downloads the
 * results of child tasks that the history omits.
 */

import { Permanent, TaskCancelled, TaskDead } from "../core/errors.js";
import { decodedSize, inline, missingBlobReference } from "../core/size-limits.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { keyOf } from "./history.js";
import type { Session } from "./session.js";

const PAGE_SIZE = 1000;

/**
 * An earlier task whose outcome the running task can read, such as a task that it depends on. `Attempt.inputs` yields
 * these objects.
 */
export class Input<Payload = unknown, Result = unknown> {
  /** The id of the input task. */
  readonly id: number;
  /**
   * Why the input task cannot be read, or undefined if it can be read. Only the `id` of an unavailable task is known.
   * A task's `followUp` or `onDead` callback also knows its `state`, `kind`, `reason` and `requestId`.
   */
  readonly unavailable: "deleted" | "forbidden" | undefined;
  /** The state of the input task, such as `"SUCCEEDED"`, `"DEAD"` or `"CANCELLED"`. */
  readonly state: string;
  /** The name of the input task's queue. */
  readonly queue: string;
  /** The kind of the input task. */
  readonly kind: string;
  /** The `requestId` that the input task was submitted with, or `""` if it has none. */
  readonly requestId: string;
  /** The error of the input task's last attempt, or `""` if there is none. */
  readonly error: string;
  /** The reason why the input task is DEAD or CANCELLED, or `""` if there is none. */
  readonly reason: string;
  readonly #record: Json;
  readonly #keys: Keys | undefined;

  /** @internal */
  constructor(record: Json, keys: Keys | undefined) {
    this.id = Number(record.id);
    this.unavailable = record.unavailable || undefined;
    this.state = record.state ?? "";
    this.queue = record.queue ?? "";
    this.kind = record.kind ?? "";
    this.requestId = record.request_id ?? "";
    this.error = record.error ?? "";
    this.reason = record.reason ?? "";
    this.#record = record;
    this.#keys = keys;
  }

  /**
   * Returns the payload with which the input task was submitted.
   *
   * @throws Permanent if the task is unavailable, or its payload cannot be decoded.
   * @throws Refused if the payload was stored as a blob that has since been deleted.
   * @throws CannotDecrypt if the payload is encrypted and cannot be decrypted.
   */
  payload(): Payload {
    return this.#decode("payload", this.#record.content_type) as Payload;
  }

  /**
   * Returns the result of the input task. In a `followUp` callback, check `state` first: only a task that has
   * succeeded has a result.
   *
   * @throws TaskDead if the task is DEAD.
   * @throws TaskCancelled if the task is CANCELLED.
   * @throws Permanent if the task is unavailable, or its result cannot be decoded.
   * @throws Refused if the result was stored as a blob that has since been deleted.
   * @throws CannotDecrypt if the result is encrypted and cannot be decrypted.
   */
  result(): Result {
    if (this.state === "DEAD" || this.state === "CANCELLED") {
      throw new (this.state === "DEAD" ? TaskDead : TaskCancelled)(this.#record);
    }
    return this.#decode("result", this.#record.result_content_type) as Result;
  }

  #decode(field: "payload" | "result", contentType: string | undefined): unknown {
    if (this.unavailable) {
      throw new Permanent(`input task ${this.id} is ${this.unavailable}`);
    }
    const given = { data: inline(this.#record, field), type: contentType };
    const content = this.#keys?.open(field, this, given) ?? given;
    try {
      return decodeContent(content);
    } catch (e) {
      throw new Permanent(`read the ${field} of input task ${this.id}: ${(e as Error).message}`);
    }
  }
}

/**
 * @internal Returns one page of the running task's inputs. If `children` lists task ids, the page has those child tasks
 * instead.
 */
export async function listInputs(session: Session, token: string, children: string[] = []): Promise<{ records: Json[]; next: string }> {
  const { inputs = [], next_page_token = "" } = await session.ask({ ask: "inputs", children, token });
  return { records: inputs, next: next_page_token };
}

/**
 * @internal Downloads the payload and the result of an input or a child task into `holder`, if they are stored as
 * blobs. A value whose blob has been deleted stays absent.
 */
export async function fetchBlobs(session: Session, input: string, holder: Json): Promise<Json> {
  for (const field of ["payload", "result"]) {
    const blob = missingBlobReference(holder, field);
    if (blob) {
      holder[field] = (await session.ask({ ask: "blob", blob, input })).result;
    }
  }
  return holder;
}

/**
 * @internal Downloads the outcome of a child task that did not fit into the history, and fills in the step `done`. The
 * omitted outcomes of nearby steps are downloaded with the same request.
 */
export async function fetchOmitted(session: Session, done: Json): Promise<void> {
  const { steps, positions } = session.history;
  const position = positions.get(keyOf(done))!;
  const others = steps.slice(Math.max(position - PAGE_SIZE / 10, 0), position + PAGE_SIZE)
    .filter((step) => step.omitted && step !== done)
    .slice(0, PAGE_SIZE - 1);
  const batch = new Map([done, ...others].map((step) => [step.task, step]));
  let token = "";
  do {
    const { records, next } = await listInputs(session, token, [...batch.keys()]);
    for (const { id, state, error, reason = "", unavailable, result, result_blob, result_content_type } of records) {
      const why = unavailable ? `its result is not available: the task is ${unavailable}` : `${state}: ${error || reason}`;
      session.history.loadedBytes += decodedSize(result);
      Object.assign(batch.get(id)!, { omitted: false, error: state === "SUCCEEDED" ? "" : why, result, result_blob, content_type: result_content_type });
    }
    token = next;
  } while (token);
}
