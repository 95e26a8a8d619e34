/** Counts tasks from the counters of their queue, without listing them. */

import { Refused } from "../core/errors.js";
import { checked, LIST, type ListOptions, named, query } from "../transport/api.js";
import type { Masters } from "../transport/masters.js";

/** @internal The counters of one queue, by their field names in the API. */
export interface Counters {
  queue: string;
  fields: string[];
}

// The counters of the finished states omit archived tasks, which a list includes.
const UNFINISHED = new Set(["SCHEDULED", "READY", "RUNNING", "STOPPING"]);

/** @internal Returns the counters whose sum is the number of a filter's matches, or undefined if there are none. */
export function countersFor(filter: string): Counters | undefined {
  const terms = filter.trim().split(/ +(?:AND +)?/).sort().join(" ");
  const [, queue, states] = /^queue=(\w[\w.-]*) state=([A-Z,]+)$/.exec(terms) ?? [];
  const wanted = new Set(states?.split(","));
  return queue && wanted.isSubsetOf(UNFINISHED) ? { queue, fields: [...wanted].map((state) => state.toLowerCase()) } : undefined;
}

/** @internal Returns the sum of the counters, up to the option `limit`. A queue that does not exist has no tasks. */
export async function countInQueue(masters: Masters, { queue, fields }: Counters, options: ListOptions): Promise<number> {
  const request = checked("tasks.count()", options, LIST);
  const path = `/v1/queues/${named(queue)}?${query({ consistency: options.stale ? "stale" : "linearizable" })}`;
  try {
    const counters = await masters.get(path, request);
    const count = fields.reduce((sum, field) => sum + Number(counters[field] ?? 0), 0);
    return Math.min(count, Math.max(options.limit ?? Infinity, 0));
  } catch (e) {
    if (e instanceof Refused && e.reason === "QUEUE_NOT_FOUND") {
      return 0;
    }
    throw e;
  }
}
