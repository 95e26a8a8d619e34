/**
 * Large values, which travel as blobs: the rule that chooses them, and their transfer.
 *
 * A message names a blob by its reference, in the field `payload_blob` or `result_blob`. A download adds the plain field,
 * so the rest of the package reads every value alike.
 */

import { webcrypto } from "node:crypto";

import { Refused, TaskraftError } from "../core/errors.js";
import { absent, decodedSize, DEFAULT_SIZE, largest, SEALED, tooLarge } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { query } from "./api.js";
import type { Masters } from "./masters.js";
import type { CallOptions } from "./timeouts.js";

const PREPARE_ABOVE = 768 << 10; // bytes; a proxy may reject a much larger request
const TRIES = 4; // of an upload in parts
// The masters no longer have the earlier parts, or their next leader takes none.
const BEGIN_AGAIN = new Set(["NO_BLOB", "MALFORMED_REQUEST"]);

/** A value that has to be uploaded. */
export interface Blob {
  reference: string;
  data: Buffer;
  sealed: boolean;
}

const statuses = new WeakMap<Masters, Json | undefined>();

/** Returns the API's BlobStatus, or undefined if the master has yet to replay its log. */
async function blobStatus(masters: Masters, options: CallOptions): Promise<Json | undefined> {
  if (!statuses.get(masters)) {
    statuses.set(masters, (await masters.get("/v1/cluster/status", options)).blobs);
  }
  return statuses.get(masters);
}

/** Returns the blob for a large value in base64, or undefined if it stays inline. Throws Refused if it cannot be sent. */
export async function toBlob(
  masters: Masters,
  role: "payload" | "result" | "step",
  value: string,
  contentType: string | undefined,
  options: CallOptions,
): Promise<Blob | undefined> {
  const size = decodedSize(value);
  if (size > largest(contentType)) {
    throw tooLarge(role, size, largest(contentType), "above 16 MiB, store it elsewhere and pass its location");
  }
  const status = await blobStatus(masters, options);
  if (role !== "step" && size <= (status?.[`max_${role}`] ?? DEFAULT_SIZE)) {
    return undefined;
  }
  const data = Buffer.from(value, "base64");
  return { reference: await referenceOf(data), data, sealed: contentType === SEALED };
}

/** Computes the digest off the event loop. */
async function referenceOf(data: Buffer): Promise<string> {
  return `${Buffer.from(await webcrypto.subtle.digest("SHA-256", data as Buffer<ArrayBuffer>)).toString("hex")}-${data.length}`;
}

/** Stores a blob. `owner` has a queue, or the task and fence of an attempt. */
export async function upload(masters: Masters, { reference, data, sealed }: Blob, owner: Json, options: CallOptions): Promise<void> {
  const about = { ...owner, sha256: reference.split("-")[0], sealed: sealed || undefined };
  for (let tries = 1; ; tries++) {
    // A rejection then costs no transfer.
    const prepared = data.length > PREPARE_ABOVE ? (await masters.call("POST", "/v1/blobs:prepare", { ...about, size: data.length }, options)).json() : {};
    if (prepared.blob) {
      return;
    }
    if (!prepared.part_size) {
      await masters.transfer(`/v1/blobs?${query(about)}`, data, options);
      return;
    }
    try {
      return await uploadParts(masters, about, data, prepared.part_size, options);
    } catch (e) {
      if (!(e instanceof Refused && BEGIN_AGAIN.has(e.reason)) || tries === TRIES) {
        throw e;
      }
    }
  }
}

async function uploadParts(masters: Masters, about: Json, data: Buffer, partSize: number, options: CallOptions): Promise<void> {
  for (let progress: Json = {}; !progress.blob; ) {
    const { id, offset = 0 } = progress;
    const path = `/v1/blobs?${query({ ...about, size: data.length, parts: true, id, offset })}`;
    progress = JSON.parse(String(await masters.transfer(path, data.subarray(offset, offset + partSize), options)));
  }
}

/** Returns a blob of a task, or of one of its inputs or children, in base64. */
export async function download(masters: Masters, task: number | string, blob: string, options: CallOptions, input?: string): Promise<string> {
  const data = await masters.transfer(`/v1/tasks/${task}/blobs/${blob}?${query({ input })}`, undefined, options);
  if ((await referenceOf(data)) !== blob) {
    throw new TaskraftError(`download blob ${blob} of task ${task}: got ${data.length} bytes with another digest`);
  }
  return data.toString("base64");
}

/** Downloads a value if it is a blob. One that is gone stays absent, so that the record can still be read. */
export async function fill(masters: Masters, task: number | string, holder: Json, field: string, options: CallOptions, input?: string): Promise<Json> {
  const blob = absent(holder, field);
  try {
    return blob ? Object.assign(holder, { [field]: await download(masters, task, blob, options, input) }) : holder;
  } catch (e) {
    if (e instanceof Refused && e.reason && e.status === 404) {
      return holder;
    }
    throw e;
  }
}

/** Adds its payload, its result and the results of its own steps to a task's record. */
export async function fillTask(masters: Masters, record: Json, options: CallOptions): Promise<Json> {
  await fill(masters, record.id, record.spec ?? {}, "payload", options);
  await fill(masters, record.id, record, "result", options);
  for (const holder of stepBlobs(record)) {
    unbundle(await fill(masters, record.id, holder, "result", options));
  }
  return record;
}

/**
 * Returns what to download for the steps of a task or an assignment, without the results of its children: each step with a
 * blob of its own, and a holder for each bundle of small results. Pass them to `unbundle` afterwards.
 */
export function stepBlobs({ steps = [] }: Json): Json[] {
  const alone: Json[] = [];
  const bundles = new Map<string, Json>();
  for (const step of steps.filter((one: Json) => one.kind === "STEP_RUN" && absent(one, "result"))) {
    if (step.bundle) {
      const holder = bundles.get(step.bundle) ?? { result_blob: step.bundle, bundled: [] };
      holder.bundled.push(step);
      bundles.set(step.bundle, holder);
    } else {
      alone.push(step);
    }
  }
  return [...alone, ...bundles.values()];
}

/** Gives the steps of a downloaded bundle their results. */
export function unbundle(holder: Json): void {
  if (!holder.bundled || !holder.result) {
    return;
  }
  const data = Buffer.from(holder.result, "base64");
  for (const step of holder.bundled) {
    const start = step.bundle_offset ?? 0;
    step.result = data.toString("base64", start, start + Number(step.result_blob.split("-")[1]));
  }
}
