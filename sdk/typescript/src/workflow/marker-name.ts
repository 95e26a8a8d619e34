/** This module builds the names of markers, which are the steps that the SDK adds to a history by itself. */

import { createHash } from "node:crypto";

import { MAX_NAME } from "./history.js";

/**
 * @internal Returns the marker name "NAME (NOTE)". If that is too long, NAME is truncated and gets a hash, so that
 * truncated names stay distinct. `digest` computes that hash as 8 hex digits.
 */
export function markerName(name: string, note: string, digest = sha256): string {
  if (Buffer.byteLength(`${name} (${note})`) <= MAX_NAME) {
    return `${name} (${note})`;
  }
  const suffix = `~${digest(name)} (${note})`;
  const { read } = new TextEncoder().encodeInto(name, new Uint8Array(MAX_NAME - suffix.length));
  return name.slice(0, read) + suffix;
}

function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 8);
}
