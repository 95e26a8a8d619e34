/** Reading the tasks that came before the running one, and child results that its history omits. */

import { Permanent, TaskCancelled, TaskDead } from "../core/errors.js";
import { absent, decodedSize, inline } from "../core/size-limits.js";
import { decodeContent, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { keyOf } from "./history.js";
import type { Session } from "./session.js";

const PAGE = 1000;

/** A task that came before the running one. */
export class Input<Payload = unknown, Result = unknown> {
  readonly id: number;
  /** Set if the task cannot be read. Only its id is known then. */
  readonly unavailable: "deleted" | "forbidden" | undefined;
  readonly state: string;
  readonly queue: string;
  readonly kind: string;
  /** The error of its last attempt. */
  readonly error: string;
  /** Why it is DEAD or CANCELLED. */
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
    this.error = record.error ?? "";
    this.reason = record.reason ?? "";
    this.#record = record;
    this.#keys = keys;
  }

  /** Returns what was submitted. */
  payload(): Payload {
    return this.#decode("payload", this.#record.content_type) as Payload;
  }

  /** Returns the result. Throws TaskDead or TaskCancelled if the task did not succeed. */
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

/** @internal Returns a page of the task's inputs, or of some of its children. */
export async function listInputs(session: Session, token: string, children: string[] = []): Promise<{ records: Json[]; next: string }> {
  const { inputs = [], next_page_token = "" } = await session.ask({ ask: "inputs", children, token });
  return { records: inputs, next: next_page_token };
}

/** @internal Downloads those values of an input or a child that are blobs. One that is gone stays absent. */
export async function fetchBlobs(session: Session, input: string, holder: Json): Promise<Json> {
  for (const field of ["payload", "result"]) {
    const blob = absent(holder, field);
    if (blob) {
      holder[field] = (await session.ask({ ask: "blob", blob, input })).result;
    }
  }
  return holder;
}

/** @internal Completes the step of a call whose result did not fit, and such steps around it. */
export async function fetchOmitted(session: Session, done: Json): Promise<void> {
  const { steps, positions } = session.history;
  const position = positions.get(keyOf(done))!;
  const others = steps.slice(Math.max(position - PAGE / 10, 0), position + PAGE).filter((step) => step.omitted && step !== done).slice(0, PAGE - 1);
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
