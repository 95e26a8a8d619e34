/** Reads the file of encryption keys, which is a Tink keyset in JSON with AES256_SIV keys. */

import { closeSync, fstatSync, openSync, readFileSync } from "node:fs";

import { decodeText } from "../core/textfile.js";
import type { Json } from "../core/values.js";
import { Siv } from "./siv.js";

const TYPE = "type.googleapis.com/google.crypto.tink.AesSivKey";
/** The protobuf prefix of an AesSivKey message whose key has 64 bytes. */
const KEY_FIELD = Buffer.from([0x12, 64]);

/** The keys that a key file contained when it was read. */
export interface Keyring {
  /** The id of the key that encrypts. */
  primary: number;
  byId: Map<number, Siv>;
}

/** Reads the enabled keys of a key file. Throws a TypeError if the file is invalid, or accessible to all users. */
export function readKeyring(file: string): Keyring {
  const keyset = readKeyset(file);
  const byId = new Map<number, Siv>();
  for (const { keyId, status, outputPrefixType, keyData } of keyset.key as Json[]) {
    if (status === "ENABLED") {
      const value = Buffer.from(String(keyData?.value), "base64");
      if (outputPrefixType !== "TINK" || keyData?.typeUrl !== TYPE || value.length !== 66 || value.indexOf(KEY_FIELD) !== 0) {
        throw new TypeError(`${file}: key ${keyId} is not for AES256_SIV with Tink's prefix`);
      }
      byId.set(Number(keyId), new Siv(value.subarray(KEY_FIELD.length)));
    }
  }
  const primary = Number(keyset.primaryKeyId);
  if (!byId.has(primary)) {
    throw new TypeError(`${file}: there is no primary key`);
  }
  return { primary, byId };
}

function readKeyset(file: string): Json {
  const opened = openSync(file, "r");
  let text: string;
  try {
    const found = fstatSync(opened);
    if (process.platform !== "win32" && found.isFile() && found.mode & 0o006) {
      throw new TypeError(`${file}: the keys are readable by all users: chmod 600 ${file}`);
    }
    text = decodeText(readFileSync(opened), file);
  } finally {
    closeSync(opened);
  }
  try {
    const keyset = JSON.parse(text);
    if (keyset.key.every((key: unknown) => typeof key === "object" && key !== null)) {
      return keyset;
    }
  } catch {
    // The parser's error is discarded, because its message would quote the keys.
  }
  throw new TypeError(`${file} is not a Tink keyset in JSON`);
}
