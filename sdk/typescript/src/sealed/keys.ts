/** Encrypts payloads end to end, in the same format as the Go package `sealed`. */

import { createHmac } from "node:crypto";
import { resolve } from "node:path";

import { CannotDecrypt } from "../core/errors.js";
import { SEALED } from "../core/size-limits.js";
import { type Keyring, readKeyring } from "./keyfile.js";
import type { Siv } from "./siv.js";

/** The size of a ciphertext's prefix, which is the byte 1 followed by the key's id. */
const PREFIX_BYTES = 5;

const digestKeys = new WeakMap<Siv, Buffer>();

/** @internal A payload or a result in base64, as in the API's JSON, with its content type. */
export interface Content {
  data: string | undefined;
  type: string | undefined;
  /** The id of the key that encrypts the data. Default: the primary key. */
  key?: number | undefined;
}

/** @internal The queue and kind that a ciphertext is bound to. Decryption fails for any other queue or kind. */
export interface Binding {
  queue?: string | undefined;
  kind?: string | undefined;
}

/**
 * The purpose for which a value is encrypted. A signal is bound to its name in place of a kind, because its sender may
 * not know the task's queue and kind.
 */
type Role = "payload" | "result" | "signal";

/**
 * The keys that encrypt the payloads, results and steps of tasks end to end. Load them with `Keys.read`, and pass them
 * as the option `keys` of a task's definition.
 */
export class Keys {
  readonly #file: string;
  readonly #allowPlain: boolean;
  #ring: Keyring;

  private constructor(file: string, ring: Keyring, allowPlain: boolean) {
    this.#file = file;
    this.#ring = ring;
    this.#allowPlain = allowPlain;
  }

  /**
   * Reads the keys from a file. The file is read again whenever data was encrypted with an unknown key.
   *
   * @param file The path of a key file, which `taskraft key sealing` creates.
   * @throws `TypeError` if the file is not a valid key file, or is accessible to all users of the machine.
   * @throws Node's file system error if the file cannot be read.
   */
  static read(file: string): Keys {
    return new Keys(resolve(file), readKeyring(file), false);
  }

  /**
   * Returns a copy of the keys that also accepts unencrypted data. Use it during a migration, while some producers have
   * no keys yet.
   */
  allowPlain(): Keys {
    return new Keys(this.#file, this.#ring, true);
  }

  /**
   * @internal Encrypts a value with the key whose id is `key`, or with the primary key if that id is missing or
   * unknown.
   */
  seal(role: Role, to: Binding, { data = "", type = "", key = -1 }: Content): Content {
    const id = this.#ring.byId.has(key) ? key : this.#ring.primary;
    const plain = Buffer.concat([Buffer.from([Buffer.byteLength(type)]), Buffer.from(type), Buffer.from(data, "base64")]);
    const prefix = Buffer.alloc(PREFIX_BYTES, 1);
    prefix.writeUInt32BE(id, 1);
    const sealed = this.#ring.byId.get(id)!.encrypt(plain, associated(role, to));
    return { data: Buffer.concat([prefix, sealed]).toString("base64"), type: SEALED, key: id };
  }

  /**
   * @internal Decrypts a value, or throws CannotDecrypt. If unencrypted data is allowed, such data is returned without
   * a `key`.
   */
  open(role: Role, to: Binding, { data = "", type }: Content): Content {
    if (type !== SEALED) {
      if (this.#allowPlain) {
        return { data, type };
      }
      throw new CannotDecrypt("not_encrypted", `the ${role} is not encrypted`);
    }
    const sealed = Buffer.from(data, "base64");
    const key = sealed.length >= PREFIX_BYTES && sealed[0] === 1 ? sealed.readUInt32BE(1) : undefined;
    const plain = key === undefined ? undefined : this.#findCipher(role, key).decrypt(sealed.subarray(PREFIX_BYTES), associated(role, to));
    if (!plain || plain.length <= (plain[0] ?? 0)) {
      throw new CannotDecrypt("damaged", `the ${role} was changed after its encryption, or encrypted for another queue or kind`);
    }
    const end = 1 + plain[0]!;
    return { data: plain.toString("base64", end), type: plain.toString("utf8", 1, end), key };
  }

  /**
   * @internal Returns a new HMAC for the digest of a call's input. The HMAC's key is derived from the key that `seal`
   * would use.
   */
  inputHmac(key = -1): ReturnType<typeof createHmac> {
    const { byId, primary } = this.#ring;
    const cipher = byId.get(key) ?? byId.get(primary)!;
    if (!digestKeys.has(cipher)) {
      // No payload or result has this associated data, so the ciphertext is never stored.
      digestKeys.set(cipher, cipher.encrypt(Buffer.alloc(16), Buffer.from("input digest")));
    }
    return createHmac("sha256", digestKeys.get(cipher)!);
  }

  #findCipher(role: Role, id: number): Siv {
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
