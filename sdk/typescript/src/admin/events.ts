/** Reads the cluster's event log. */

import { boolean, integer, listOf, type Shape, text } from "../core/checks.js";
import { toRecord } from "../core/convert.js";
import { toSeconds } from "../core/durations.js";
import { Refused } from "../core/errors.js";
import type { EventRecord } from "../core/records.js";
import type { Json } from "../core/values.js";
import { checked, query } from "../transport/api.js";
import { LONG_WAIT, type Masters } from "../transport/masters.js";
import { Limit, REQUEST, type RequestOptions } from "../transport/timeouts.js";


/** Selects the events to read. `timeout` bounds each search for a master, and `signal` aborts the iteration. */
export interface EventOptions extends RequestOptions {
  /** Where to start reading: the `cursor` of an event, "oldest" or "now". Default: "oldest". */
  since?: string | undefined;
  /** Yields only the events of the task with this id. */
  task?: number | undefined;
  /** Yields only the events of this queue. */
  queue?: string | undefined;
  /** Yields only the events of the worker with this id. */
  worker?: string | undefined;
  /** Yields only the events of the batch with this id. */
  batch?: number | undefined;
  /** Yields only events of these types, such as `["completed", "dead"]`. docs/operate/events.md lists the types. */
  types?: readonly string[] | undefined;
  /** Whether to wait for new events. If false, the iteration stops after the existing events. Default: true. */
  wait?: boolean | undefined;
}

const EVENTS: Shape<EventOptions> = {
  ...REQUEST,
  since: text,
  task: integer,
  queue: text,
  worker: text,
  batch: integer,
  types: listOf("an array of strings", text),
  wait: boolean,
};

/** @internal Yields each matching event once and in order, from whichever master answers. */
export async function* events(masters: Masters, options: EventOptions): AsyncGenerator<EventRecord, void, void> {
  const request = checked("events()", options, EVENTS);
  const { task, queue, worker, batch, types, wait = true, timeout = masters.patience, signal } = options;
  const filter = { task, queue, worker_id: worker, batch, types: types?.join(","), page_size: 1000 };
  let { since = "oldest" } = options;
  // A follower may lag, so the leader is asked for the end of the log. The first request does not wait for events, so
  // that it returns a cursor immediately.
  const last = wait ? Infinity : await readLastIndex(masters, request);
  let cluster: string | undefined;
  for (let first = true; ; first = false) {
    const waits = wait && !first ? LONG_WAIT : 0;
    const parameters = { ...filter, since, min_index: wait ? undefined : last };
    const limit = waits ? new Limit({ signal }, Infinity) : masters.limit(request);
    const how = { wait: waits, patience: toSeconds(timeout) };
    const page = await masters.poll((time) => `/v1/events?${query({ ...parameters, wait: time })}`, how, limit);
    cluster ??= page.position?.cluster_id;
    if (page.position?.cluster_id !== cluster) {
      const detail = "the cluster was restored or replaced, and has different events";
      throw new Refused(410, { reason: "COMPACTED", detail, metadata: { oldest: page.oldest_index ?? "1", restored: "true" } });
    }
    yield* ((page.events ?? []) as Json[]).map((event) => toRecord<EventRecord>("Event", event));
    if (!wait && (page.next === since || parseInt(page.next) > last)) {
      return;
    }
    since = page.next;
  }
}

async function readLastIndex(masters: Masters, request: RequestOptions): Promise<number> {
  return Number((await masters.get("/v1/queues?consistency=linearizable&page_size=1", request)).position?.index ?? 0);
}
