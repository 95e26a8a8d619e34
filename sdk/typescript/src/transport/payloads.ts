/**
 * Submits tasks with large payloads. The submit is sent first, and a payload is uploaded only if the masters lack it. A
 * rejected or duplicate task therefore causes no upload.
 */

import { Refused } from "../core/errors.js";
import { isLarge } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import { type Blob, toBlob, upload } from "./blobs.js";
import type { Masters } from "./masters.js";
import type { CallOptions, Limit } from "./timeouts.js";

/** The lowest limit that a cluster can have on the total size of its blobs. */
const MIN_BLOB_BYTES = 32 << 20;

/** @internal The large payloads of one call. */
export class Payloads {
  readonly #blobs = new Map<string, Blob>();

  constructor(
    readonly masters: Masters,
    readonly limit: Limit,
  ) {}

  /**
   * Replaces each payload that has to be a blob with the blob's reference. The specs are changed in place, and
   * returned.
   */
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

  /** Uploads the payloads that the specs refer to. Returns true if there was any payload to upload. */
  async upload(specs: readonly Json[]): Promise<boolean> {
    const wanted = new Map(specs.filter((spec) => this.#blobs.has(spec.payloadBlob)).map((spec) => [`${spec.payloadBlob} ${spec.queue}`, spec]));
    await this.#checkTotal(new Set([...wanted.values()].map((spec) => this.#blobs.get(spec.payloadBlob)!)));
    for (const { payloadBlob, queue } of wanted.values()) {
      await upload(this.masters, this.#blobs.get(payloadBlob)!, { queue: queue || "default" }, { limit: this.limit });
    }
    return wanted.size > 0;
  }

  /**
   * Throws Refused if the payloads together exceed the cluster's blob limit. Uploading them would only take space from
   * other tasks.
   */
  async #checkTotal(blobs: Set<Blob>): Promise<void> {
    const total = [...blobs].reduce((sum, blob) => sum + blob.data.length, 0);
    if (total <= MIN_BLOB_BYTES) {
      return;
    }
    const most = Number((await this.masters.get("/v1/cluster/status", { limit: this.limit })).blobs?.limit ?? total);
    if (total > most) {
      const detail = `the large payloads have ${total} bytes together, and the cluster's --blob-bytes is ${most}`;
      throw new Refused(429, { reason: "BLOBS_FULL", detail: `${detail}: submit fewer at a time, or raise that limit` });
    }
  }

  /**
   * Sends a request that submits `specs`. Whenever the masters lack a payload, it uploads the payloads and repeats the
   * request.
   */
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

  /**
   * Posts a change whose only payload is in `spec`. `body` builds the request after a large payload has been replaced
   * with its reference.
   */
  async post(path: string, spec: Json, body = (): Json => spec, options: CallOptions = {}): Promise<Json> {
    return this.supply(await this.refer([spec]), () => this.masters.change("POST", path, JSON.stringify(body()), { ...options, limit: this.limit }));
  }
}
