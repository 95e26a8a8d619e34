/** Looks up batches by their ids. To submit a batch, use `client.batch`. */

import { toRecord } from "../core/convert.js";
import type { BatchRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { Batch } from "../tasks/batch.js";
import { checked, list, type ListOptions, toId } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

const convert = (json: Json): BatchRecord => toRecord("Batch", json);

/** Lists and looks up submitted batches. Use the instance `client.batches`. */
export class Batches {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields the records of all batches, newest first.
   *
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(options: ListOptions = {}): AsyncGenerator<BatchRecord, void, void> {
    return list(this.#masters, { where: "batches.list()", path: "/v1/batches", field: "batches", convert }, options);
  }

  /**
   * Returns the record of a batch, which shows its progress.
   *
   * @param id The id of the batch.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async get(id: number | string, options: RequestOptions = {}): Promise<BatchRecord> {
    return convert(await this.#masters.get(`/v1/batches/${toId(id)}`, checked("batches.get()", options)));
  }

  /**
   * Returns a handle for a batch that was submitted earlier. Use the handle to wait for the batch, read its results or
   * cancel it.
   *
   * @param id The id of the batch.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async open<Result = unknown>(id: number | string, options: RequestOptions = {}): Promise<Batch<Result>> {
    const { firstTask, total } = await this.get(id, options);
    return new Batch(this.#masters, toId(id), firstTask, total);
  }
}
