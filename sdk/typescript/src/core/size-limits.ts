/**
 * Defines the size limits of payloads and results, and detects values that a record lacks because they are stored as
 * blobs.
 */

import { Refused } from "./errors.js";
import type { Json } from "./values.js";

/** The default of the masters' --max-payload and --max-result, in bytes. */
export const DEFAULT_SIZE = 64 << 10;
/** The highest value of --max-payload and --max-result, in bytes. */
export const MAX_INLINE = 1 << 20;
const MAX_BLOB_BYTES = 16 << 20;

/** The content type of all encrypted data. The original content type is encrypted together with the data. */
export const SEALED = "application/vnd.taskraft.sealed";

/** Returns the size in bytes of a base64 value after decoding. */
export function decodedSize(data = ""): number {
  return Buffer.byteLength(data, "base64");
}

/** Reports whether a base64 value exceeds the default inline limit, so that it may have to be sent as a blob. */
export function isLarge(data = ""): boolean {
  return data.length > DEFAULT_SIZE && decodedSize(data) > DEFAULT_SIZE;
}

/** Returns the maximum size of a value in bytes. An encrypted value gets an allowance for the encryption's overhead. */
export function largest(contentType = ""): number {
  return MAX_BLOB_BYTES + (contentType === SEALED ? 1024 : 0);
}

/** Returns the error with which the masters would reject a value that is too large. */
export function tooLarge(field: string, size: number, most: number, note: string): Refused {
  const description = `got ${size} bytes, want at most ${most}; ${note}`;
  return new Refused(400, { reason: "INVALID_FIELD", detail: `${field}: ${description}`, fields: [{ field, description }] });
}

/**
 * Checks the size of a payload that cannot be sent as a blob, and returns the message. Throws Refused if the payload
 * exceeds the highest limit that the masters can have.
 */
export function checkInline(message: Json, what: string): Json {
  const size = decodedSize(message.payload);
  if (size > MAX_INLINE) {
    throw tooLarge("payload", size, DEFAULT_SIZE, `that is the default limit of ${what}, whose payload cannot be a blob`);
  }
  return message;
}

/**
 * Returns the blob reference of `holder[field]` if that value has not been downloaded. `field` is "payload" or
 * "result".
 */
export function missingBlobReference(holder: Json, field: string): string | undefined {
  return holder[field] ? undefined : holder[`${field}_blob`];
}

/** Returns the base64 value `holder[field]`. Throws Refused if the value is a blob that has not been downloaded. */
export function inline(holder: Json, field: string): string | undefined {
  if (missingBlobReference(holder, field)) {
    throw new Refused(404, { reason: "BLOB_GONE", detail: `the ${field} is a blob that this record lacks: use get(), unless retention has removed it` });
  }
  return holder[field];
}

/**
 * Makes a record's property throw on access if its value is a blob that has not been downloaded, so that the value is
 * not mistaken for an empty value. The property is not enumerable, so the record can still be printed.
 */
export function guard(record: object, property: string, holder: Json, field: string): void {
  if (missingBlobReference(holder, field)) {
    Object.defineProperty(record, property, { enumerable: false, get: () => inline(holder, field) });
  }
}
