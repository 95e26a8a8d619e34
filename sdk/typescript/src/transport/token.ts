/** The line by which a cluster lets a program in. */

import { closeSync, fstatSync, openSync, readFileSync } from "node:fs";

import { decodeText } from "../core/textfile.js";

export const PREFIX = "tktok1_";

const KEY_PREFIX = "tkkey1_"; // of what only masters need
const JWT = /^e[wy][\w-]+\.[\w-]+\.[\w-]{40,}$/; // only its shape
const DAMAGED = "the token was damaged when it was copied: copy the whole line again";

const SECRET = 32; // bytes of a token: half its secret, half the pin of the cluster
const PIN = 16;
const ALPHABET = "abcdefghijklmnopqrstuvwxyz234567";
const CASTAGNOLI = 0x82f63b78;

/**
 * Returns the token that a file has, unless every user of the machine may read it. Lines that are empty
 * or begin with # do not count. A JWT may be world-readable, as the service account tokens that Kubernetes
 * projects often are.
 */
export function readToken(path: string): string {
  if (path.startsWith(PREFIX) || path.startsWith(KEY_PREFIX) || JWT.test(path.trim())) {
    throw new TypeError("the token file is the secret itself: want the name of a file that has it");
  }
  const file = openSync(path, "r");
  let text: string;
  let mode: number;
  try {
    const found = fstatSync(file);
    mode = process.platform !== "win32" && found.isFile() ? found.mode : 0;
    text = decodeText(readFileSync(file), path);
  } finally {
    closeSync(file);
  }
  const lines = text.split("\n").map((line) => line.trim());
  const [token, ...more] = lines.filter((line) => line && !line.startsWith("#"));
  if (mode & (more.length === 0 && JWT.test(token ?? "") ? 0o002 : 0o006)) {
    throw new TypeError(`${path}: every user may use the token: chmod 600 ${path}`);
  }
  if (!token || more.length > 0) {
    const has = token ? "more than one line" : "no token";
    throw new TypeError(`${path} has ${has}: want the line that taskraft token create prints`);
  }
  return token;
}

/** Throws TypeError for what must not be sent as a token, or cannot be one. */
export function checkToken(token: string): void {
  if (token.startsWith(KEY_PREFIX)) {
    throw new TypeError("this is the cluster key, which is for masters: want a token");
  }
  if (token.includes(PREFIX)) {
    pinOfToken(token);
  } else if (!/^[!-~]*$/.test(token)) {
    throw new TypeError(DAMAGED);
  }
}

/** Returns the pin of the cluster that a token is for: it names the CA's public key. */
export function pinOfToken(line: string): Buffer {
  if (!line.startsWith(PREFIX)) {
    throw new TypeError(`a token begins with ${PREFIX}`);
  }
  const sealed = fromBase32(line.slice(PREFIX.length));
  if (sealed?.length !== SECRET + 4 || crc32c(sealed.subarray(0, SECRET)) !== sealed.readUInt32BE(SECRET)) {
    throw new TypeError(DAMAGED);
  }
  return sealed.subarray(SECRET - PIN, SECRET);
}

/** Writes bytes as the cluster's names have them: base32 in small letters, without padding. */
export function toBase32(data: Uint8Array): string {
  let text = "";
  let bits = 0;
  let held = 0;
  for (const byte of data) {
    held = (held << 8) | byte;
    for (bits += 8; bits >= 5; bits -= 5) {
      text += ALPHABET[(held >>> (bits - 5)) & 31];
    }
    held &= 31;
  }
  return bits > 0 ? text + ALPHABET[(held << (5 - bits)) & 31] : text;
}

function fromBase32(text: string): Buffer | undefined {
  const data: number[] = [];
  let bits = 0;
  let held = 0;
  for (const letter of text.toLowerCase()) {
    const value = ALPHABET.indexOf(letter);
    if (value < 0) {
      return undefined;
    }
    held = ((held << 5) | value) & 0xfff;
    bits += 5;
    if (bits >= 8) {
      bits -= 8;
      data.push((held >>> bits) & 0xff);
    }
  }
  return Buffer.from(data);
}

/** The CRC-32 with Castagnoli's polynomial. */
export function crc32c(data: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of data) {
    crc ^= byte;
    for (let i = 0; i < 8; i++) {
      crc = (crc >>> 1) ^ (crc & 1 ? CASTAGNOLI : 0);
    }
  }
  return (crc ^ 0xffffffff) >>> 0;
}
