/** The dead-letter queue. */

import { boolean, requireOptions, rule, type Shape, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import type { DeadGroupRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { type TaskInfo, toInfo } from "../tasks/info.js";
import { checked, list, type ListOptions } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";
import type { RequestOptions } from "../transport/timeouts.js";

/** Selects DEAD tasks. A field that is left out matches all. `retry` and `count` reject one that is undefined. */
export interface DeadFilter {
  queue?: string | undefined;
  kind?: string | undefined;
  /** The id of a group of `dead.groups`. */
  group?: string | undefined;
}

const name = rule(`${text.want} that is not empty`, (value) => text.accepts(value) && value !== "");
const FILTER: Shape<DeadFilter> = { queue: name, kind: name, group: name };

/** `client.dead`. */
export class DeadLetters {
  readonly #masters: Masters;

  /** @internal */
  constructor(masters: Masters) {
    this.#masters = masters;
  }

  /** Yields DEAD tasks, newest first, without their inputs. */
  list(filter: DeadFilter = {}, options: ListOptions = {}): AsyncGenerator<TaskInfo, void, void> {
    const parameters = parametersOf("dead.list()", filter);
    return list(this.#masters, { where: "dead.list()", path: "/v1/dead", field: "tasks", convert: toInfo, parameters }, options);
  }

  /** Yields groups of DEAD tasks whose errors differ only in numbers and quoted text. */
  groups(filter: DeadFilter = {}, options: ListOptions = {}): AsyncGenerator<DeadGroupRecord, void, void> {
    const parameters = parametersOf("dead.groups()", filter);
    const convert = (json: Json): DeadGroupRecord => toRecord("DeadGroup", json);
    return list(this.#masters, { where: "dead.groups()", path: "/v1/dead/groups", field: "groups", convert, parameters }, options);
  }

  /** Counts the tasks that `retry` would retry. */
  async count(filter: DeadFilter = {}, options: RequestOptions = {}): Promise<number> {
    requireExact("dead.count()", filter);
    return this.#retry({ filter, validateOnly: true }, checked("dead.count()", options));
  }

  /** Retries the matching tasks, and returns their number. The tasks that were cancelled for them follow, unless `dependents` is false. */
  async retry(filter: DeadFilter, options: RequestOptions & { dependents?: boolean } = {}): Promise<number> {
    requireExact("dead.retry()", filter);
    return this.#retry({ filter, dependents: options.dependents ?? true }, checked("dead.retry()", options, { dependents: boolean }));
  }

  async #retry(body: Json, request: RequestOptions): Promise<number> {
    return Number((await this.#masters.change("POST", "/v1/dead:retry", body, request)).count ?? 0);
  }
}

/** A variable that happens to be undefined must not widen a change to all tasks. */
function requireExact(where: string, filter: DeadFilter): void {
  requireOptions(where, filter, FILTER);
  const [missing] = Object.entries(filter).find(([, value]) => value === undefined) ?? [];
  if (missing) {
    throw new TypeError(`${where}: ${missing}: got undefined, want ${name.want}; leave the key out to match every ${missing}`);
  }
}

function parametersOf(where: string, filter: DeadFilter): Json {
  requireOptions(where, filter, FILTER);
  return { "filter.queue": filter.queue, "filter.kind": filter.kind, "filter.group": filter.group };
}
