/** Searches, updates, retries and cancels tasks in bulk. */

import { boolean, oneOf, requireOptions, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { PreviewTasksRecord, SweepRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { type Changes, changesRule, toChanges } from "../tasks/changes.js";
import { type TaskInfo, toInfo } from "../tasks/info.js";
import { type OutputLine, toLine } from "../tasks/output.js";
import { checked, list, type ListOptions, toId } from "../transport/api.js";
import { fillTask } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";
import { countersFor, countInQueue } from "./task-counts.js";

/** A bulk cancellation that has started. None of the matching tasks can start from now on. */
export interface Cancellation {
  /** The number of matching tasks. */
  count: number;
  /** The id of the bulk operation. Pass it to `tasks.sweep` to read the progress. */
  sweep: number;
}

/** A bulk update or bulk retry that has started. */
export interface BulkChange {
  /** The number of matching tasks. */
  count: number;
  /** The id of the bulk operation. Pass it to `tasks.sweep` to read the progress. */
  sweep: number;
}

/**
 * Searches and changes many tasks at a time. Use the instance `client.tasks`.
 *
 * The methods select tasks with a filter, which is text such as "state=READY queue=mail". docs/guides/search.md
 * describes the syntax.
 */
export class Tasks {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields the tasks that match a filter, newest first, including archived tasks.
   *
   * @param filter Text such as "state=READY queue=mail". Default: all tasks.
   * @param options `full` includes the inputs and results (default: false). The other options are those of
   *   `ListOptions`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(filter = "", options: ListOptions & { full?: boolean } = {}): AsyncGenerator<TaskInfo, void, void> {
    const parameters = { filter: checkFilter(filter), full: options.full ? "true" : undefined };
    const what = { where: "tasks.list()", path: "/v1/tasks", field: "tasks", convert: toInfo, parameters, more: { full: boolean } };
    return list(this.#masters, { ...what, fill: options.full ? fillTask : undefined }, options);
  }

  /**
   * Counts the tasks that `list` would yield. A filter of one queue and unfinished states, such as
   * "queue=mail state=READY,RUNNING", is answered from the queue's counters in one request. Any other filter takes one
   * request for every 1,000 tasks.
   *
   * @param filter Text such as "state=READY queue=mail". Default: all tasks.
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async count(filter = "", options: ListOptions = {}): Promise<number> {
    const what = { where: "tasks.count()", path: "/v1/tasks", field: "tasks", parameters: { filter: checkFilter(filter) } };
    const counters = countersFor(filter);
    if (counters) {
      return countInQueue(this.#masters, counters, options);
    }
    let count = 0;
    for await (const one of list(this.#masters, { ...what, convert: () => 1 }, options)) {
      count += one;
    }
    return count;
  }

  /**
   * Searches the stored output of tasks, newest first, and yields the matching lines.
   *
   * @param contains The text that a line must contain.
   * @param filter Selects the tasks, as in "state=DEAD queue=mail". Default: all tasks.
   * @param options `ignoreCase` makes the search case-insensitive (default: false). The other options are those of
   *   `ListOptions`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  searchOutput(contains: string, filter = "", options: ListOptions & { ignoreCase?: boolean } = {}): AsyncGenerator<OutputLine, void, void> {
    const parameters = { text: contains, filter: checkFilter(filter), ignore_case: options.ignoreCase };
    const what = { where: "tasks.searchOutput()", path: "/v1/output:search", field: "lines", parameters, more: { ignoreCase: boolean } };
    return list(this.#masters, { ...what, convert: toLine }, options);
  }

  /**
   * Cancels the unfinished tasks that match a filter.
   *
   * @param filter Text such as "state=READY queue=mail".
   * @param options `reason` explains the cancellation, and `dryRun` only counts the tasks (default: false). `timeout`
   *   and `signal` bound the call.
   * @returns The number of matching tasks, and the id of the bulk operation.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async cancel(filter: string, options: RequestOptions & { reason?: string; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("tasks.cancel()", options, { reason: text, dryRun: boolean });
    const body = { filter: checkFilter(filter), reason: options.reason, validateOnly: options.dryRun };
    return toBulkChange(await this.#masters.change("POST", "/v1/tasks:cancel", body, request));
  }

  /**
   * Moves the unfinished tasks that match a filter to the dead-letter queue, without running their compensations.
   * Requires feature level 8.
   *
   * @param filter Text such as "state=READY queue=mail".
   * @param options `reason` explains why the tasks are killed, and `dryRun` only counts the tasks (default: false).
   *   `timeout` and `signal` bound the call.
   * @returns The number of matching tasks, and the id of the bulk operation.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async kill(filter: string, options: RequestOptions & { reason?: string; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("tasks.kill()", options, { reason: text, dryRun: boolean });
    const body = { filter: checkFilter(filter), reason: options.reason, validateOnly: options.dryRun, kill: true };
    return toBulkChange(await this.#masters.change("POST", "/v1/tasks:cancel", body, request));
  }

  /**
   * Changes the options of the waiting tasks that match a filter.
   *
   * @param filter Text such as "state=READY queue=mail".
   * @param changes The new options, such as `{ priority: 10 }`.
   * @param options `dryRun` only counts the tasks (default: false). `timeout` and `signal` bound the call.
   * @returns The number of matching tasks, and the id of the bulk operation.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async update(filter: string, changes: Changes, options: RequestOptions & { dryRun?: boolean } = {}): Promise<BulkChange> {
    const request = checked("tasks.update()", options, { dryRun: boolean });
    const body = { filter: checkFilter(filter), changes: toChanges("tasks.update()", changes), validateOnly: options.dryRun };
    return toBulkChange(await this.#masters.change("POST", "/v1/tasks:update", body, request));
  }

  /**
   * Retries the tasks that match a filter.
   *
   * @param filter Text such as "queue=mail". A filter that names no state matches only DEAD tasks.
   * @param options `changes` sets new options for the tasks. `dependents` also retries the tasks that were cancelled
   *   because of the matching tasks (default: true). `dryRun` only counts the tasks (default: false). `timeout` and
   *   `signal` bound the call.
   * @returns The number of matching tasks, and the id of the bulk operation.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async retry(filter: string, options: RequestOptions & { changes?: Changes; dependents?: boolean; dryRun?: boolean } = {}): Promise<BulkChange> {
    const request = checked("tasks.retry()", options, { changes: changesRule, dependents: boolean, dryRun: boolean });
    const changes = options.changes && toChanges("tasks.retry()", options.changes);
    const body = { filter: checkFilter(filter), changes, dependents: options.dependents ?? true, validateOnly: options.dryRun };
    return toBulkChange(await this.#masters.change("POST", "/v1/tasks:retry", body, request));
  }

  /**
   * Reports the effect that a bulk operation would have now, including its effect on related tasks. Nothing is changed.
   *
   * @param action The method to preview.
   * @param filter Text such as "state=READY queue=mail".
   * @param options `changes` and `dependents` (default: true) are as for the previewed method. `timeout` and `signal`
   *   bound the call.
   * @returns The preview. To act only on the tasks that it has counted, pass its `filter` to the previewed method.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async preview(
    action: "cancel" | "kill" | "retry" | "update",
    filter: string,
    options: RequestOptions & { changes?: Changes; dependents?: boolean } = {},
  ): Promise<PreviewTasksRecord> {
    requireOptions("tasks.preview()", { action }, { action: oneOf("cancel", "kill", "retry", "update") });
    const request = checked("tasks.preview()", options, { changes: changesRule, dependents: boolean });
    const changes = options.changes && toChanges("tasks.preview()", options.changes);
    const body = { action: `ACTION_${action.toUpperCase()}`, filter: checkFilter(filter), changes, dependents: options.dependents ?? true };
    return toRecord("PreviewTasks", await this.#masters.change("POST", "/v1/tasks:preview", body, request));
  }

  /**
   * Returns the progress of a bulk cancellation, update or retry.
   *
   * @param id The field `sweep` of the result of the bulk operation.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async sweep(id: number, options: RequestOptions = {}): Promise<SweepRecord> {
    return toRecord("Sweep", await this.#masters.get(`/v1/sweeps/${toId(id)}`, checked("tasks.sweep()", options)));
  }

  /**
   * Releases idempotency keys for reuse. Otherwise the masters retain a key for its queue's `idempotencyWindow`, which
   * is 24 hours by default.
   *
   * @param requestIds Up to 1,000 idempotency keys.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @returns The number of keys that existed and were released.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async forgetRequests(requestIds: readonly string[], options: RequestOptions = {}): Promise<number> {
    const request = checked("tasks.forgetRequests()", options);
    return Number((await this.#masters.change("POST", "/v1/requests:forget", { requestIds }, request)).forgotten ?? 0);
  }
}

function toBulkChange({ count = 0, sweep = 0 }: Json): BulkChange {
  return { count: Number(count), sweep: Number(sweep) };
}

function checkFilter(filter: string): string {
  if (typeof filter !== "string") {
    throw new TypeError('a filter is text, such as "state=READY queue=mail"');
  }
  return filter;
}
