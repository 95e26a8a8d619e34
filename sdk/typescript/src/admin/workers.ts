/** Lists, drains, adds and removes the workers of a cluster. */

import { boolean } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { WorkerRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, list, type ListOptions, named } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

const convert = (json: Json): WorkerRecord => toRecord("Worker", json);

/** Inspects and manages the workers that the masters know. Use the instance `client.workers`. */
export class Workers {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields the workers that have a session.
   *
   * @param options `gone` also includes the workers without a session (default: false). The other options are those of
   *   `ListOptions`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(options: ListOptions & { gone?: boolean } = {}): AsyncGenerator<WorkerRecord, void, void> {
    const gone = { parameters: { gone: options.gone }, more: { gone: boolean } };
    return list(this.#masters, { where: "workers.list()", path: "/v1/workers", field: "workers", convert, ...gone }, options);
  }

  /**
   * Returns a worker with its running tasks.
   *
   * @param id The id of the worker.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async get(id: string, options: RequestOptions = {}): Promise<WorkerRecord> {
    return convert(await this.#masters.get(`/v1/workers/${named(id)}`, checked("workers.get()", options)));
  }

  /**
   * Stops assigning tasks to a worker. The worker stays drained if it restarts with the same id.
   *
   * @param id The id of the worker.
   * @param options `undo` assigns tasks to the worker again (default: false). `timeout` and `signal` bound the call.
   * @returns The updated worker.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async drain(id: string, options: RequestOptions & { undo?: boolean } = {}): Promise<WorkerRecord> {
    const request = checked("workers.drain()", options, { undo: boolean });
    return convert(await this.#masters.change("POST", `/v1/workers/${named(id)}:drain`, { undo: options.undo }, request));
  }

  /**
   * Registers a push worker, which is a worker that the leader connects to.
   *
   * @param address The address at which the worker listens.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async addPush(address: string, options: RequestOptions = {}): Promise<void> {
    await this.#masters.change("POST", "/v1/workers", { push: address }, checked("workers.addPush()", options));
  }

  /**
   * Closes a worker's session. The masters reject the worker's current process from then on.
   *
   * @param id The id of the worker.
   * @param options `force` removes a worker that has running tasks, and requeues those tasks (default: false).
   *   `timeout` and `signal` bound the call.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async remove(id: string, options: RequestOptions & { force?: boolean } = {}): Promise<void> {
    const request = checked("workers.remove()", options, { force: boolean });
    await this.#masters.change("DELETE", `/v1/workers/${named(id)}?force=${options.force ?? false}`, undefined, request);
  }
}
