/** Lists, groups and retries the tasks in the dead-letter queue. */

import { boolean, requireOptions, rule, type Shape, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { DeadGroupRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { type TaskInfo, toInfo } from "../tasks/info.js";
import { checked, list, type ListOptions } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/**
 * Selects DEAD tasks. An omitted field matches every task. `dead.retry` and `dead.count` throw a TypeError for a field
 * that is present but undefined.
 */
export interface DeadFilter {
  /** Matches only the tasks of this queue. */
  queue?: string | undefined;
  /** Matches only the tasks of this kind. */
  kind?: string | undefined;
  /** Matches only the tasks of the error group with this id. `dead.groups` lists the groups. */
  group?: string | undefined;
}

const name = rule(`${text.want} that is not empty`, (value) => text.accepts(value) && value !== "");
const FILTER: Shape<DeadFilter> = { queue: name, kind: name, group: name };

/** Inspects and retries the tasks in the dead-letter queue, whose state is DEAD. Use the instance `client.dead`. */
export class DeadLetters {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /**
   * Yields DEAD tasks, newest first, without their inputs.
   *
   * @param filter Selects the tasks. Default: all DEAD tasks.
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  list(filter: DeadFilter = {}, options: ListOptions = {}): AsyncGenerator<TaskInfo, void, void> {
    const parameters = toQueryParameters("dead.list()", filter);
    return list(this.#masters, { where: "dead.list()", path: "/v1/dead", field: "tasks", convert: toInfo, parameters }, options);
  }

  /**
   * Yields groups of DEAD tasks. The errors within a group differ only in numbers and quoted text.
   *
   * @param filter Selects the tasks. Default: all DEAD tasks.
   * @param options `limit` is the maximum number of items (default: no limit), and `stale` lets any master respond.
   *   `timeout` bounds the request for each page, and `signal` aborts the iteration.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  groups(filter: DeadFilter = {}, options: ListOptions = {}): AsyncGenerator<DeadGroupRecord, void, void> {
    const parameters = toQueryParameters("dead.groups()", filter);
    const convert = (json: Json): DeadGroupRecord => toRecord("DeadGroup", json);
    return list(this.#masters, { where: "dead.groups()", path: "/v1/dead/groups", field: "groups", convert, parameters }, options);
  }

  /**
   * Returns the number of tasks that `retry` would retry with the same filter.
   *
   * @param filter Selects the tasks. Default: all DEAD tasks.
   * @param options The `timeout` of the call (default: the client's timeout) and an abort `signal`.
   * @throws `TypeError` if a field of the filter is present but undefined.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async count(filter: DeadFilter = {}, options: RequestOptions = {}): Promise<number> {
    requireDefinedFields("dead.count()", filter);
    return this.#retry({ filter, validateOnly: true }, checked("dead.count()", options));
  }

  /**
   * Retries the DEAD tasks that match a filter.
   *
   * @param filter Selects the tasks. Pass `{}` to retry all DEAD tasks.
   * @param options `dependents` also retries the tasks that were cancelled because of the matching tasks (default:
   *   true). `timeout` and `signal` bound the call.
   * @returns The number of matching tasks.
   * @throws `TypeError` if a field of the filter is present but undefined.
   * @throws `Refused` if the masters reject the request, or `NoMaster` if no master responds in time.
   */
  async retry(filter: DeadFilter, options: RequestOptions & { dependents?: boolean } = {}): Promise<number> {
    requireDefinedFields("dead.retry()", filter);
    return this.#retry({ filter, dependents: options.dependents ?? true }, checked("dead.retry()", options, { dependents: boolean }));
  }

  async #retry(body: Json, request: RequestOptions): Promise<number> {
    return Number((await this.#masters.change("POST", "/v1/dead:retry", body, request)).count ?? 0);
  }
}

/**
 * Validates a filter, and throws a TypeError if a field is undefined. Otherwise a variable that is accidentally
 * undefined would apply a change to all tasks.
 */
function requireDefinedFields(where: string, filter: DeadFilter): void {
  requireOptions(where, filter, FILTER);
  const [missing] = Object.entries(filter).find(([, value]) => value === undefined) ?? [];
  if (missing) {
    throw new TypeError(`${where}: ${missing}: got undefined, want ${name.want}; leave the key out to match every ${missing}`);
  }
}

function toQueryParameters(where: string, filter: DeadFilter): Json {
  requireOptions(where, filter, FILTER);
  return { "filter.queue": filter.queue, "filter.kind": filter.kind, "filter.group": filter.group };
}
