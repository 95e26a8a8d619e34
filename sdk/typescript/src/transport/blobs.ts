/**
 * Decides which values are large enough to be sent as blobs, and uploads and downloads those blobs.
 *
 * A message names a blob by its reference, in the field `payload_blob` or `result_blob`. A download fills in the field
 * `payload` or `result`, so the rest of the package reads every value in the same way.
 */

import { webcrypto } from "node:crypto";

import { Refused, TaskraftError } from "../core/errors.js";
import { decodedSize, DEFAULT_SIZE, largest, missingBlobReference, SEALED, tooLarge } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { query } from "./api.js";
import type { Masters } from "./masters.js";
import type { CallOptions } from "./timeouts.js";

/**
 * Above this size, the client asks the masters before it uploads a blob. They may reject the blob, already have it, or
 * ask for it in parts that fit a proxy's size limit.
 */
const PREPARE_THRESHOLD_BYTES = 768 << 10;
/** The maximum number of tries of a multipart upload. */
const MAX_UPLOAD_TRIES = 4;
// The errors after which a multipart upload restarts: the masters have lost the earlier parts, or a new leader does not
// accept parts.
const RESTART_REASONS = new Set(["NO_BLOB", "MALFORMED_REQUEST"]);

/** A value that has to be uploaded. */
export interface Blob {
  reference: string;
  data: Buffer;
  sealed: boolean;
}

const statuses = new WeakMap<Masters, Json | undefined>();

/** Returns the cluster's BlobStatus, which is cached. Returns undefined if the master has not replayed its log yet. */
async function blobStatus(masters: Masters, options: CallOptions): Promise<Json | undefined> {
  if (!statuses.get(masters)) {
    statuses.set(masters, (await masters.get("/v1/cluster/status", options)).blobs);
  }
  return statuses.get(masters);
}

/**
 * Converts a large base64 value to a blob. Returns undefined if the value can be sent inline. Throws Refused if the
 * value is too large even for a blob.
 */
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
  return { reference: await computeReference(data), data, sealed: contentType === SEALED };
}

/**
 * Returns the reference of a blob, which consists of its SHA-256 digest and its size. The digest is computed off the
 * event loop.
 */
async function computeReference(data: Buffer): Promise<string> {
  return `${Buffer.from(await webcrypto.subtle.digest("SHA-256", data as Buffer<ArrayBuffer>)).toString("hex")}-${data.length}`;
}

/** Uploads a blob. `owner` names either a queue, or the task and fence of an attempt. */
export async function upload(masters: Masters, { reference, data, sealed }: Blob, owner: Json, options: CallOptions): Promise<void> {
  const about = { ...owner, sha256: reference.split("-")[0], sealed: sealed || undefined };
  for (let tries = 1; ; tries++) {
    // A large blob is announced first, so that a rejection does not waste the transfer.
    const prepared = data.length > PREPARE_THRESHOLD_BYTES
      ? (await masters.call("POST", "/v1/blobs:prepare", { ...about, size: data.length }, options)).json()
      : {};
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
      if (!(e instanceof Refused && RESTART_REASONS.has(e.reason)) || tries === MAX_UPLOAD_TRIES) {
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

/** Downloads a blob of a task, or of one of the task's inputs or children, and returns it in base64. */
export async function download(masters: Masters, task: number | string, blob: string, options: CallOptions, input?: string): Promise<string> {
  const data = await masters.transfer(`/v1/tasks/${task}/blobs/${blob}?${query({ input })}`, undefined, options);
  if ((await computeReference(data)) !== blob) {
    throw new TaskraftError(`download blob ${blob} of task ${task}: got ${data.length} bytes with another digest`);
  }
  return data.toString("base64");
}

/**
 * Downloads the value `holder[field]` if it is a blob, and returns `holder`. If the blob no longer exists, the field
 * stays unset, so that the rest of the record can still be read.
 */
export async function fill(masters: Masters, task: number | string, holder: Json, field: string, options: CallOptions, input?: string): Promise<Json> {
  const blob = missingBlobReference(holder, field);
  try {
    return blob ? Object.assign(holder, { [field]: await download(masters, task, blob, options, input) }) : holder;
  } catch (e) {
    if (e instanceof Refused && e.reason && e.status === 404) {
      return holder;
    }
    throw e;
  }
}

/**
 * Downloads the blobs of a task's record into the record: the payload, the result and the results of the task's own
 * steps.
 */
export async function fillTask(masters: Masters, record: Json, options: CallOptions): Promise<Json> {
  await fill(masters, record.id, record.spec ?? {}, "payload", options);
  await fill(masters, record.id, record, "result", options);
  for (const holder of stepBlobs(record)) {
    unbundle(await fill(masters, record.id, holder, "result", options));
  }
  return record;
}

/**
 * Returns the objects whose "result" has to be downloaded for the steps of a task or an assignment. A step with its own
 * blob is such an object. Several small results can also share one blob, a bundle, which gets one object. The results
 * of child tasks are not included. Pass each object to `unbundle` after its download.
 */
export function stepBlobs({ steps = [] }: Json): Json[] {
  const alone: Json[] = [];
  const bundles = new Map<string, Json>();
  for (const step of steps.filter((one: Json) => one.kind === "STEP_RUN" && missingBlobReference(one, "result"))) {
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

/**
 * Splits a downloaded bundle, which is one blob with the results of several steps, and gives each step its result. It
 * does nothing if `holder` is not a bundle.
 */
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
