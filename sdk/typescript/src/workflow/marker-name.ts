/** The names of the steps that the SDK adds to a history by itself. */

import { createHash } from "node:crypto";

import { MAX_NAME } from "./history.js";

/** @internal Returns "NAME (NOTE)", shortened to fit. `digest` returns the 8 hex digits that keep shortened names apart. */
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
