/**
 * Implements AES-SIV (RFC 5297) with one string of associated data, as Tink does. Node's OpenSSL does not offer this
 * mode.
 */

import { createCipheriv, timingSafeEqual } from "node:crypto";

const BLOCK_BYTES = 16;
const ZERO = Buffer.alloc(BLOCK_BYTES);

/** An AES-SIV cipher, which provides deterministic authenticated encryption. */
export class Siv {
  readonly #macKey: Buffer;
  readonly #cipherKey: Buffer;
  /** The CMAC subkeys for a last block that is complete or padded. */
  readonly #subkeys: [whole: Buffer, padded: Buffer];
  /** The part of S2V that depends only on the key. */
  readonly #start: Buffer;
  /** The latest associated data, with the part of S2V that depends on it. Tasks of one kind and queue share both. */
  #latest: { associated: Buffer; sum: Buffer } | undefined;

  /** Creates a cipher from a key of 32, 48 or 64 bytes. */
  constructor(key: Buffer) {
    this.#macKey = key.subarray(0, key.length / 2);
    this.#cipherKey = key.subarray(key.length / 2);
    const whole = double(this.#cbcMac(ZERO));
    this.#subkeys = [whole, double(whole)];
    this.#start = double(this.#cmac(ZERO));
  }

  encrypt(plain: Buffer, associated: Buffer): Buffer {
    const vector = this.#computeVector(plain, associated);
    return Buffer.concat([vector, this.#counterMode(vector, plain)]);
  }

  /** Returns the plaintext, or undefined if the ciphertext or the associated data fails authentication. */
  decrypt(sealed: Buffer, associated: Buffer): Buffer | undefined {
    if (sealed.length < BLOCK_BYTES) {
      return undefined;
    }
    const vector = sealed.subarray(0, BLOCK_BYTES);
    const plain = this.#counterMode(vector, sealed.subarray(BLOCK_BYTES));
    return timingSafeEqual(vector, this.#computeVector(plain, associated)) ? plain : undefined;
  }

  #counterMode(vector: Buffer, data: Buffer): Buffer {
    const counter = Buffer.from(vector);
    counter[8]! &= 0x7f;
    counter[12]! &= 0x7f;
    return createCipheriv(`aes-${8 * this.#cipherKey.length}-ctr`, this.#cipherKey, counter).update(data);
  }

  /** Computes the synthetic initialization vector, with the function S2V of RFC 5297. */
  #computeVector(plain: Buffer, associated: Buffer): Buffer {
    if (!this.#latest?.associated.equals(associated)) {
      this.#latest = { associated: Buffer.from(associated), sum: xorEnd(this.#cmac(associated), this.#start) };
    }
    const { sum } = this.#latest;
    return this.#cmac(plain.length >= BLOCK_BYTES ? xorEnd(Buffer.from(plain), sum) : xorEnd(pad(plain), double(sum)));
  }

  /** Computes the AES-CMAC of the data, as RFC 4493 defines it. */
  #cmac(data: Buffer): Buffer {
    const whole = data.length > 0 && data.length % BLOCK_BYTES === 0;
    return this.#cbcMac(whole ? xorEnd(Buffer.from(data), this.#subkeys[0]) : xorEnd(pad(data), this.#subkeys[1]));
  }

  /** Encrypts complete blocks in CBC mode, and returns the last block of the ciphertext. */
  #cbcMac(blocks: Buffer): Buffer {
    return createCipheriv(`aes-${8 * this.#macKey.length}-cbc`, this.#macKey, ZERO).setAutoPadding(false).update(blocks).subarray(-BLOCK_BYTES);
  }
}

/** Multiplies a block by x in GF(2^128), without branching on secret data. */
function double(block: Buffer): Buffer {
  const doubled = Buffer.alloc(BLOCK_BYTES);
  for (let i = 0; i < BLOCK_BYTES - 1; i++) {
    doubled[i] = (block[i]! << 1) | (block[i + 1]! >> 7);
  }
  doubled[BLOCK_BYTES - 1] = (block[BLOCK_BYTES - 1]! << 1) ^ (0x87 & -(block[0]! >> 7));
  return doubled;
}

/** Returns a copy of the data that is padded to complete blocks, with a 1 bit followed by zeros. */
function pad(data: Buffer): Buffer {
  const padded = Buffer.alloc(data.length + BLOCK_BYTES - (data.length % BLOCK_BYTES));
  data.copy(padded);
  padded[data.length] = 0x80;
  return padded;
}

/** XORs `block` into the last block of `data` in place, and returns `data`. */
function xorEnd(data: Buffer, block: Buffer): Buffer {
  for (let i = 0; i < BLOCK_BYTES; i++) {
    data[data.length - BLOCK_BYTES + i]! ^= block[i]!;
  }
  return data;
}
