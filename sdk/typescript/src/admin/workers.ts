/** The workers that the masters know. */

import { boolean } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { WorkerRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, list, type ListOptions, named } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

const convert = (json: Json): WorkerRecord => toRecord("Worker", json);

/** `client.workers`. */
export class Workers {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields the workers that have a session, and with `gone` the others too. */
  list(options: ListOptions & { gone?: boolean } = {}): AsyncGenerator<WorkerRecord, void, void> {
    const gone = { parameters: { gone: options.gone }, more: { gone: boolean } };
    return list(this.#masters, { where: "workers.list()", path: "/v1/workers", field: "workers", convert, ...gone }, options);
  }

  /** Returns a worker with its running tasks. */
  async get(id: string, options: RequestOptions = {}): Promise<WorkerRecord> {
    return convert(await this.#masters.get(`/v1/workers/${named(id)}`, checked("workers.get()", options)));
  }

  /** Stops assigning tasks to a worker id, also across restarts. `undo` reverses that. */
  async drain(id: string, options: RequestOptions & { undo?: boolean } = {}): Promise<WorkerRecord> {
    const request = checked("workers.drain()", options, { undo: boolean });
    return convert(await this.#masters.change("POST", `/v1/workers/${named(id)}:drain`, { undo: options.undo }, request));
  }

  /** Registers the address of a push worker, which the leader then connects to. */
  async addPush(address: string, options: RequestOptions = {}): Promise<void> {
    await this.#masters.change("POST", "/v1/workers", { push: address }, checked("workers.addPush()", options));
  }

  /** Closes a worker's session and rejects its process. With `force` its running tasks are requeued. */
  async remove(id: string, options: RequestOptions & { force?: boolean } = {}): Promise<void> {
    const request = checked("workers.remove()", options, { force: boolean });
    await this.#masters.change("DELETE", `/v1/workers/${named(id)}?force=${options.force ?? false}`, undefined, request);
  }
}
