/** The size limits of values, and the values that a record lacks because they are blobs. */

import { Refused } from "./errors.js";
import type { Json } from "./values.js";

export const DEFAULT_SIZE = 64 << 10; // of --max-payload and --max-result
export const MAX_INLINE = 1 << 20; // that they can be raised to
const MAX_BLOB = 16 << 20;

/** The content type of all encrypted data. The original one is inside. */
export const SEALED = "application/vnd.taskraft.sealed";

/** Returns the bytes of a value in base64. */
export function decodedSize(data = ""): number {
  return Buffer.byteLength(data, "base64");
}

/** Reports whether a value in base64 may have to be a blob. */
export function isLarge(data = ""): boolean {
  return data.length > DEFAULT_SIZE && decodedSize(data) > DEFAULT_SIZE;
}

/** Returns how many bytes a value can have, with room for its encryption. */
export function largest(contentType = ""): number {
  return MAX_BLOB + (contentType === SEALED ? 1024 : 0);
}

/** Returns the error with which masters reject a value. */
export function tooLarge(field: string, size: number, most: number, note: string): Refused {
  const description = `got ${size} bytes, want at most ${most}; ${note}`;
  return new Refused(400, { reason: "INVALID_FIELD", detail: `${field}: ${description}`, fields: [{ field, description }] });
}

/** Returns a message whose payload cannot be a blob, or throws Refused if no setting allows its size. */
export function checkInline(message: Json, what: string): Json {
  const size = decodedSize(message.payload);
  if (size > MAX_INLINE) {
    throw tooLarge("payload", size, DEFAULT_SIZE, `that is the default limit of ${what}, whose payload cannot be a blob`);
  }
  return message;
}

/** Returns the reference of a "payload" or "result" that has not been downloaded. */
export function absent(holder: Json, field: string): string | undefined {
  return holder[field] ? undefined : holder[`${field}_blob`];
}

/** Returns a value in base64, or throws Refused if it is absent. */
export function inline(holder: Json, field: string): string | undefined {
  if (absent(holder, field)) {
    throw new Refused(404, { reason: "BLOB_GONE", detail: `the ${field} is a blob that this record lacks: use get(), unless retention has removed it` });
  }
  return holder[field];
}

/** Makes a property throw if its value is absent, so that it does not look empty. The record can still be printed. */
export function guard(record: object, property: string, holder: Json, field: string): void {
  if (absent(holder, field)) {
    Object.defineProperty(record, property, { enumerable: false, get: () => inline(holder, field) });
  }
}
