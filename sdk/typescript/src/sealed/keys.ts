/** End-to-end payload encryption, in the format of Go's package sealed. */

import { createHmac } from "node:crypto";
import { resolve } from "node:path";

import { CannotDecrypt } from "../core/errors.js";
import { SEALED } from "../core/size-limits.js";
import { type Keyring, readKeyring } from "./keyfile.js";
import type { Siv } from "./siv.js";

const PREFIX = 5; // bytes: a 1 and the key's id

const digestKeys = new WeakMap<Siv, Buffer>();

/** @internal A payload or a result as the API's JSON has it, in base64. */
export interface Content {
  data: string | undefined;
  type: string | undefined;
  /** The id of its key. Default: the primary key. */
  key?: number | undefined;
}

/** @internal The task that a ciphertext is bound to. */
export interface Binding {
  queue?: string | undefined;
  kind?: string | undefined;
}

/** The sender of a signal may not know the task's queue and kind, so it is bound to its name, as the kind. */
type Role = "payload" | "result" | "signal";

/** The keys that encrypt the payloads, results and steps of tasks. Pass them as the option `keys`. */
export class Keys {
  readonly #file: string;
  readonly #allowPlain: boolean;
  #ring: Keyring;

  private constructor(file: string, ring: Keyring, allowPlain: boolean) {
    this.#file = file;
    this.#ring = ring;
    this.#allowPlain = allowPlain;
  }

  /** Reads a file of `taskraft key sealing`. It is read again when data has an unknown key. */
  static read(file: string): Keys {
    return new Keys(resolve(file), readKeyring(file), false);
  }

  /** Returns keys that also accept unencrypted data, for the time in which some producers have no keys yet. */
  allowPlain(): Keys {
    return new Keys(this.#file, this.#ring, true);
  }

  /** @internal Encrypts. */
  seal(role: Role, to: Binding, { data = "", type = "", key = -1 }: Content): Content {
    const id = this.#ring.byId.has(key) ? key : this.#ring.primary;
    const plain = Buffer.concat([Buffer.from([Buffer.byteLength(type)]), Buffer.from(type), Buffer.from(data, "base64")]);
    const prefix = Buffer.alloc(PREFIX, 1);
    prefix.writeUInt32BE(id, 1);
    const sealed = this.#ring.byId.get(id)!.encrypt(plain, associated(role, to));
    return { data: Buffer.concat([prefix, sealed]).toString("base64"), type: SEALED, key: id };
  }

  /** @internal Decrypts, or throws CannotDecrypt. Unencrypted data, if it is allowed, has no `key`. */
  open(role: Role, to: Binding, { data = "", type }: Content): Content {
    if (type !== SEALED) {
      if (this.#allowPlain) {
        return { data, type };
      }
      throw new CannotDecrypt("not_encrypted", `the ${role} is not encrypted`);
    }
    const sealed = Buffer.from(data, "base64");
    const key = sealed.length >= PREFIX && sealed[0] === 1 ? sealed.readUInt32BE(1) : undefined;
    const plain = key === undefined ? undefined : this.#find(role, key).decrypt(sealed.subarray(PREFIX), associated(role, to));
    if (!plain || plain.length <= (plain[0] ?? 0)) {
      throw new CannotDecrypt("damaged", `the ${role} was changed after its encryption, or encrypted for another queue or kind`);
    }
    const end = 1 + plain[0]!;
    return { data: plain.toString("base64", end), type: plain.toString("utf8", 1, end), key };
  }

  /** @internal Starts the digest of a call's input, under a key that is derived from the one that `seal` would use. */
  inputHmac(key = -1): ReturnType<typeof createHmac> {
    const { byId, primary } = this.#ring;
    const cipher = byId.get(key) ?? byId.get(primary)!;
    if (!digestKeys.has(cipher)) {
      // No payload or result has this associated data, so the ciphertext is never stored.
      digestKeys.set(cipher, cipher.encrypt(Buffer.alloc(16), Buffer.from("input digest")));
    }
    return createHmac("sha256", digestKeys.get(cipher)!);
  }

  #find(role: Role, id: number): Siv {
    const unknown = `the ${role} was encrypted with key ${id}, which is not in ${this.#file}`;
    if (!this.#ring.byId.has(id)) {
      try {
        this.#ring = readKeyring(this.#file);
      } catch (cause) {
        throw new CannotDecrypt("unknown_key", unknown, { cause });
      }
    }
    const cipher = this.#ring.byId.get(id);
    if (!cipher) {
      throw new CannotDecrypt("unknown_key", unknown);
    }
    return cipher;
  }
}

function associated(role: Role, { queue, kind = "" }: Binding): Buffer {
  return Buffer.from(`${role}\0${queue || "default"}\0${kind}`);
}
