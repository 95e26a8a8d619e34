/** Batches by their ids. The client's `batch` submits one. */

import { toRecord } from "../core/convert.js";
import type { BatchRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { Batch } from "../tasks/batch.js";
import { checked, list, type ListOptions, toId } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

const convert = (json: Json): BatchRecord => toRecord("Batch", json);

/** `client.batches`. */
export class Batches {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields all batches, newest first. */
  list(options: ListOptions = {}): AsyncGenerator<BatchRecord, void, void> {
    return list(this.#masters, { where: "batches.list()", path: "/v1/batches", field: "batches", convert }, options);
  }

  /** Returns a batch's progress. */
  async get(id: number | string, options: RequestOptions = {}): Promise<BatchRecord> {
    return convert(await this.#masters.get(`/v1/batches/${toId(id)}`, checked("batches.get()", options)));
  }

  /** Returns a batch that was submitted earlier, to wait for it, read its results or cancel it. */
  async open<Result = unknown>(id: number | string, options: RequestOptions = {}): Promise<Batch<Result>> {
    const { firstTask, total } = await this.get(id, options);
    return new Batch(this.#masters, toId(id), firstTask, total);
  }
}
