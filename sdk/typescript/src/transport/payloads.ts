/** Submitting large payloads. The call comes before the upload, so a rejection or a duplicate costs no transfer. */

import { Refused } from "../core/errors.js";
import { isLarge } from "../core/sizes.js";
import type { Json } from "../core/values.js";
import { type Blob, toBlob, upload } from "./blobs.js";
import type { Limit } from "./limit.js";
import type { Masters } from "./masters.js";

/** @internal The large payloads of one call. */
export class Payloads {
  readonly #blobs = new Map<string, Blob>();

  constructor(
    readonly masters: Masters,
    readonly limit: Limit,
  ) {}

  /** Replaces each payload that has to be a blob by its reference. */
  async refer(specs: Json[]): Promise<Json[]> {
    for (const spec of specs) {
      const blob = isLarge(spec.payload) && (await toBlob(this.masters, "payload", spec.payload, spec.contentType, { limit: this.limit }));
      if (blob) {
        this.#blobs.set(blob.reference, blob);
        Object.assign(spec, { payload: undefined, payloadBlob: blob.reference });
      }
    }
    return specs;
  }

  /** Uploads the payloads that tasks refer to, and reports whether there were any. */
  async upload(specs: readonly Json[]): Promise<boolean> {
    const wanted = new Map(specs.filter((spec) => this.#blobs.has(spec.payloadBlob)).map((spec) => [`${spec.payloadBlob} ${spec.queue}`, spec]));
    for (const { payloadBlob, queue } of wanted.values()) {
      await upload(this.masters, this.#blobs.get(payloadBlob)!, { queue: queue || "default" }, { limit: this.limit });
    }
    return wanted.size > 0;
  }

  /** Sends a request with these tasks, and again after an upload whenever the masters lack a payload. */
  async supply<T>(specs: readonly Json[], send: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await send();
      } catch (e) {
        if (!(e instanceof Refused && e.reason === "NO_BLOB" && (await this.upload(specs)))) {
          throw e;
        }
      }
    }
  }

  /** Makes a change that has one payload, which `spec` holds. `body` is called when that has its reference. */
  async post(path: string, spec: Json, body = (): Json => spec): Promise<Json> {
    return this.supply(await this.refer([spec]), () => this.masters.change("POST", path, JSON.stringify(body()), { limit: this.limit }));
  }
}
