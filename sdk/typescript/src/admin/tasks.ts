/** Searching, updating, retrying and cancelling tasks in bulk. */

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

/** A bulk cancellation that has begun. None of its tasks starts any more. */
export interface Cancellation {
  /** How many tasks have matched. */
  count: number;
  /** The id for `tasks.sweep`. */
  sweep: number;
}

/** A bulk update or retry that has begun. */
export interface BulkChange {
  /** How many tasks have matched. */
  count: number;
  /** The id for `tasks.sweep`. */
  sweep: number;
}

/** `client.tasks`. A filter is text such as "state=READY queue=mail": see docs/guides/search.md. */
export class Tasks {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields the tasks that match a filter, newest first, including archived ones. `full` adds their inputs and results. */
  list(filter = "", options: ListOptions & { full?: boolean } = {}): AsyncGenerator<TaskInfo, void, void> {
    const parameters = { filter: filterOf(filter), full: options.full ? "true" : undefined };
    const what = { where: "tasks.list()", path: "/v1/tasks", field: "tasks", convert: toInfo, parameters, more: { full: boolean } };
    return list(this.#masters, { ...what, fill: options.full ? fillTask : undefined }, options);
  }

  /** Counts the tasks that `list` yields, with a request for every 1,000. `queues.get` has counters that cost less. */
  async count(filter = "", options: ListOptions = {}): Promise<number> {
    const what = { where: "tasks.count()", path: "/v1/tasks", field: "tasks", parameters: { filter: filterOf(filter) } };
    let count = 0;
    for await (const one of list(this.#masters, { ...what, convert: () => 1 }, options)) {
      count += one;
    }
    return count;
  }

  /** Yields the lines of stored output that contain a text, from the tasks that match a filter, newest first. */
  searchOutput(contains: string, filter = "", options: ListOptions & { ignoreCase?: boolean } = {}): AsyncGenerator<OutputLine, void, void> {
    const parameters = { text: contains, filter: filterOf(filter), ignore_case: options.ignoreCase };
    const what = { where: "tasks.searchOutput()", path: "/v1/output:search", field: "lines", parameters, more: { ignoreCase: boolean } };
    return list(this.#masters, { ...what, convert: toLine }, options);
  }

  /** Cancels the unfinished tasks that match a filter. `dryRun` only counts them. */
  async cancel(filter: string, options: RequestOptions & { reason?: string; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("tasks.cancel()", options, { reason: text, dryRun: boolean });
    const body = { filter: filterOf(filter), reason: options.reason, validateOnly: options.dryRun };
    return begun(await this.#masters.change("POST", "/v1/tasks:cancel", body, request));
  }

  /** Moves the unfinished tasks that match a filter to the dead-letter queue, without compensating. Needs feature level 8. */
  async kill(filter: string, options: RequestOptions & { reason?: string; dryRun?: boolean } = {}): Promise<Cancellation> {
    const request = checked("tasks.kill()", options, { reason: text, dryRun: boolean });
    const body = { filter: filterOf(filter), reason: options.reason, validateOnly: options.dryRun, kill: true };
    return begun(await this.#masters.change("POST", "/v1/tasks:cancel", body, request));
  }

  /** Changes the waiting tasks that match a filter. `dryRun` only counts them. */
  async update(filter: string, changes: Changes, options: RequestOptions & { dryRun?: boolean } = {}): Promise<BulkChange> {
    const request = checked("tasks.update()", options, { dryRun: boolean });
    const body = { filter: filterOf(filter), changes: toChanges("tasks.update()", changes), validateOnly: options.dryRun };
    return begun(await this.#masters.change("POST", "/v1/tasks:update", body, request));
  }

  /**
   * Retries the tasks that match a filter: DEAD ones, unless it names a state. The tasks that were cancelled for them follow,
   * unless `dependents` is false.
   */
  async retry(filter: string, options: RequestOptions & { changes?: Changes; dependents?: boolean; dryRun?: boolean } = {}): Promise<BulkChange> {
    const request = checked("tasks.retry()", options, { changes: changesRule, dependents: boolean, dryRun: boolean });
    const changes = options.changes && toChanges("tasks.retry()", options.changes);
    const body = { filter: filterOf(filter), changes, dependents: options.dependents ?? true, validateOnly: options.dryRun };
    return begun(await this.#masters.change("POST", "/v1/tasks:retry", body, request));
  }

  /**
   * Returns what `cancel`, `kill`, `retry` or `update` would do now, also to related tasks, and changes nothing. To act only on the
   * counted tasks, pass the record's `filter` to that method.
   */
  async preview(
    action: "cancel" | "kill" | "retry" | "update",
    filter: string,
    options: RequestOptions & { changes?: Changes; dependents?: boolean } = {},
  ): Promise<PreviewTasksRecord> {
    requireOptions("tasks.preview()", { action }, { action: oneOf("cancel", "kill", "retry", "update") });
    const request = checked("tasks.preview()", options, { changes: changesRule, dependents: boolean });
    const changes = options.changes && toChanges("tasks.preview()", options.changes);
    const body = { action: `ACTION_${action.toUpperCase()}`, filter: filterOf(filter), changes, dependents: options.dependents ?? true };
    return toRecord("PreviewTasks", await this.#masters.change("POST", "/v1/tasks:preview", body, request));
  }

  /** Returns the progress of a bulk cancellation, update or retry. */
  async sweep(id: number, options: RequestOptions = {}): Promise<SweepRecord> {
    return toRecord("Sweep", await this.#masters.get(`/v1/sweeps/${toId(id)}`, checked("tasks.sweep()", options)));
  }

  /** Releases up to 1,000 idempotency keys before their day has passed, and returns how many there were. */
  async forgetRequests(requestIds: readonly string[], options: RequestOptions = {}): Promise<number> {
    const request = checked("tasks.forgetRequests()", options);
    return Number((await this.#masters.change("POST", "/v1/requests:forget", { requestIds }, request)).forgotten ?? 0);
  }
}

function begun({ count = 0, sweep = 0 }: Json): BulkChange {
  return { count: Number(count), sweep: Number(sweep) };
}

function filterOf(filter: string): string {
  if (typeof filter !== "string") {
    throw new TypeError('a filter is text, such as "state=READY queue=mail"');
  }
  return filter;
}
