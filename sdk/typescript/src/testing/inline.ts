/** Runs tasks in the test's own process, without a master. This is called inline mode. */

import { Client } from "../client/client.js";
import type { Places } from "../client/reachable-clusters.js";
import { callable, integer, listOf, requireOptions } from "../core/checks.js";
import { shared } from "../core/shared.js";
import type { Task } from "../handler/task.js";
import { type TaskInfo, toInfo } from "../tasks/info.js";
import type { Masters } from "../transport/masters.js";
import { Emitter } from "../worker/events.js";
import type { Middleware } from "../worker/middleware.js";
import { Runner } from "../worker/runner.js";
import { InlineCluster } from "./inline-cluster.js";
import { InlineMasters } from "./inline-masters.js";

/** The options of `inline`. */
export interface InlineOptions {
  /** The middleware that wraps every handler, like a worker's option `middleware`. Default: none. */
  middleware?: readonly Middleware[];
  /** The size limit of a callback's payload in bytes, like the masters' --max-payload. Default: 64 KiB. */
  maxPayload?: number;
}

/** The handle for inline mode, which `inline` returns. */
export interface Inline {
  /** The client that tasks use until `close`. */
  readonly client: Client;
  /** Every task that has been submitted, oldest first, in its current state. */
  readonly submitted: TaskInfo[];
  /** Ends inline mode, and restores the client that tasks used before. */
  close(): void;
}

/**
 * Makes every submit run its handler in this process, before the submit returns. Tasks that are not listed are only
 * recorded, until a Worker has them. Inputs and results pass through JSON and their schemas, and retries and sleeps take no time.
 *
 * @param tasks The definitions whose handlers run. Default: none.
 * @param options The middleware, and the size limit of a callback's payload.
 * @returns The client and the submitted tasks. Call its `close` at the end of the test.
 * @throws TypeError if `tasks` is not an array, or an option is unknown or invalid.
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { task } from "taskraft";
 * import { inline } from "taskraft/testing";
 *
 * const double = task("double", (n: number) => 2 * n);
 * const mode = inline([double]);
 * assert.equal(await double.run(21), 42);
 * mode.close();
 * ```
 */
export function inline(tasks: readonly Task<any, unknown>[] = [], options: InlineOptions = {}): Inline {
  if (!Array.isArray(tasks)) {
    throw new TypeError("inline(): want an array of the tasks to run");
  }
  requireOptions("inline()", options, { middleware: listOf("an array of functions", callable), maxPayload: integer });
  const byKind = new Map(tasks.map((task) => [task.kind, task]));
  const cluster = new InlineCluster(byKind, new Runner(options.middleware ?? [], new Emitter(() => undefined)));
  const masters = new InlineMasters(cluster, options.maxPayload ?? 64 << 10) as unknown as Masters;
  const places = { masters: () => masters, close: () => undefined } as unknown as Places;
  const client = new Client(undefined, { places, names: [""] });
  const before = shared.client;
  shared.client = client;
  return {
    client,
    get submitted() {
      return cluster.records.map((record) => toInfo(record, cluster.handlerOf(record)?.definition.handling.keys));
    },
    close() {
      if (shared.client === client) {
        shared.client = before;
      }
    },
  };
}
