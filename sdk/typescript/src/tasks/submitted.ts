/** A task that the masters have accepted. */

import { hintAtMethods } from "../core/bullmq.js";
import { boolean, reasonOf, requireOptions, rule, type Shape, text } from "../core/checks.js";
import { type Duration, toSeconds } from "../core/durations.js";
import { Refused } from "../core/errors.js";
import { SEALED } from "../core/size-limits.js";
import { waitingForTask } from "../core/tracking.js";
import type { Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { keysOfEncrypted } from "../sealed/registry.js";
import { fill, fillTask } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import { Payloads } from "../transport/payloads.js";
import { bounds, REQUEST, type RequestOptions } from "../transport/timeouts.js";
import { type Call, checkInputs } from "./call.js";
import { type Changes, changesRule, toChanges, withOptionsOf } from "./changes.js";
import { follow, type FollowOptions, type Update } from "./follow.js";
import { resultOf, type TaskInfo, toInfo } from "./info.js";
import { type Output, type OutputOptions, readOutput } from "./output.js";
import { ASK, type AskOptions, Recipient, signalFields, type ValueOptions } from "./recipient.js";
import { findKeys } from "./recipient-keys.js";

declare module "../core/errors.js" {
  interface TaskraftError {
    /** Set if `submitMany` has failed part way: the tasks of its first calls, which are stored. */
    readonly submitted?: readonly Submitted<unknown>[];
  }
}

/** How to wait for a result. */
export interface Waiting {
  /** Seconds, or text such as "5m"; then NotYet is thrown. Default: no limit. */
  timeout?: Duration | undefined;
  /** Ends the waiting, not the task. */
  signal?: AbortSignal | undefined;
}

/** How to retry a task. */
export interface RetryOptions extends RequestOptions {
  /** Also retry the tasks that were cancelled because this task did not succeed. Default: true. */
  dependents?: boolean | undefined;
  /** Run without waiting for the task's own dependencies. */
  atOnce?: boolean | undefined;
  /** Redo the workflow step with this name, and all that the handler did after it. */
  fromStep?: string | undefined;
  /**
   * Whether a workflow keeps its recorded steps, as it does by default. With false it runs from its start, which needs feature
   * level 8. A new payload for a workflow with recorded steps needs this option or `fromStep`.
   */
  keepSteps?: boolean | undefined;
  /** Options for the new attempts. */
  changes?: Changes | undefined;
  /** A call with a new input, such as `send.call({ to: "ada@example.org" })`. Options from `using` count as changes. */
  payload?: Call<unknown> | undefined;
}

const call = rule("a call, from task.call(…)", (value) => typeof value?.spec === "function");
const RETRY: Shape<RetryOptions> = { ...REQUEST, dependents: boolean, atOnce: boolean, fromStep: text, keepSteps: boolean, changes: changesRule, payload: call };

/** How to send a signal. */
export interface SendSignalOptions extends RequestOptions {
  /** An idempotency key: a task takes one signal with this name and this key. */
  requestId?: string | undefined;
}

/** @internal */
export const SEND_SIGNAL: Shape<SendSignalOptions> = { ...REQUEST, requestId: text };

/** @internal Returns the body of a signal's request. */
export function toSignal(name: string, value: unknown, options: SendSignalOptions | undefined, keys: Keys | undefined): Json {
  return { ...signalFields("signal", name, value, keys), requestId: options?.requestId };
}

/** What a task waits for without a worker. */
export interface ParkedFor {
  kind: "sleep" | "signal" | "call";
  name: string;
  since: Date;
  /** undefined: for ever. */
  until: Date | undefined;
  /** The task that was called. */
  task: number | undefined;
}

/** A task that will not be lost, and its result once there is one. */
export class Submitted<Result> {
  readonly #masters: Masters;
  #keys: Keys | undefined;
  /** Whether the task's call or definition is known, and with it whether the task is encrypted. */
  #knowsKeys = false;

  constructor(
    masters: Masters,
    readonly id: number,
    /** It was there before, by its requestId or uniqueKey. */
    readonly existing = false,
    /** With onExisting "replace": that task is now what this submit said. */
    readonly replaced = false,
  ) {
    this.#masters = masters;
  }

  /** @internal Sets the keys of the task's call or definition, which may have none. */
  withKeys(keys: Keys | undefined): this {
    this.#keys = keys;
    this.#knowsKeys = true;
    return this;
  }

  /** The name of its cluster, within which the id is unique; "": there is one for all. */
  get cluster(): string {
    return this.#masters.cluster;
  }

  /**
   * Waits for the end of the task, and returns what its handler returned. Throws TaskDead or
   * TaskCancelled if it did not succeed.
   */
  async result(options?: Waiting): Promise<Result> {
    const { timeout = Infinity, signal } = bounds("result()", options);
    const record = await waitingForTask(this.#masters.watcher.wait(Number(this.id), toSeconds(timeout), signal));
    if (record.result_blob) {
      await fill(this.#masters, this.id, record, "result", { signal }); // outside the timeout, or a short one would never get it
    }
    return resultOf(record, this.#keys) as Result;
  }

  /** Returns the task's state, attempts, input and result. It downloads the task's large values. */
  async get(options: RequestOptions = {}): Promise<TaskInfo<Result>> {
    requireOptions("get()", options, REQUEST);
    return toInfo(await this.record(options), this.#keys);
  }

  /** Returns the same as `get`, but as the JSON of GET /v1/tasks/{id}. */
  async record(options?: RequestOptions): Promise<Json> {
    const limit = this.#masters.limit(bounds("record()", options));
    return fillTask(this.#masters, await this.#masters.get(`/v1/tasks/${this.id}`, { limit }), { limit });
  }

  /** Yields the task's state changes, progress and live output until it finishes. */
  follow(options: FollowOptions = {}): AsyncGenerator<Update<Result>, void, void> {
    return follow(this.#masters, this.id, this.#keys, options);
  }

  /** Yields the output that the task has written so far. It does not wait for more. */
  output(options: OutputOptions = {}): AsyncGenerator<Output, void, void> {
    return readOutput(this.#masters, this.id, options);
  }

  /** Returns what the task's handler waits for without a worker; undefined: it does not wait. */
  async parkedFor(options?: RequestOptions): Promise<ParkedFor | undefined> {
    const { parked_for: found } = await this.#masters.get(`/v1/tasks/${this.id}`, bounds("parkedFor()", options));
    return found && {
      kind: found.kind.replace("STEP_", "").toLowerCase(),
      name: found.name,
      since: new Date(found.since),
      until: found.until && new Date(found.until),
      task: found.task && Number(found.task),
    };
  }

  /**
   * Gives the task what its handler waits for, or will wait for. The handler receives the signals of one name in
   * order.
   */
  async signal(name: string, value?: unknown, options?: SendSignalOptions): Promise<void> {
    const request = bounds("signal()", options, SEND_SIGNAL);
    const keys = this.#knowsKeys ? this.#keys : await findKeys(this.#masters, this.id, name, request);
    await this.#masters.change("POST", `/v1/tasks/${this.id}:signal`, toSignal(name, value, options, keys), request);
  }

  /**
   * Returns the latest value that the task has published under a name. With a timeout, it waits for the first one. Throws
   * NoValue if there is none by then, or when the task has finished.
   */
  async value<Value = unknown>(name: string, options: ValueOptions = {}): Promise<Value> {
    requireOptions("value()", options, REQUEST);
    return this.#recipient(options).value(name) as Promise<Value>;
  }

  /**
   * Yields the latest value of a name, and then each newer one, until the task has finished. It skips the versions that
   * are replaced while you are busy. Throws NotYet after the timeout.
   */
  watchValue<Value = unknown>(name: string, options: ValueOptions = {}): AsyncGenerator<Value, void, void> {
    requireOptions("watchValue()", options, REQUEST);
    return this.#recipient(options).watch(name);
  }

  /**
   * Sends a request, which the handler gets from `nextRequest`, and returns its answer. Throws RequestRejected, NoAnswer if
   * the task finishes without answering, and AskTimeout.
   */
  async ask<Answer = unknown>(name: string, value?: unknown, options: AskOptions = {}): Promise<Answer> {
    requireOptions("ask()", options, ASK);
    const recipient = this.#recipient(options);
    if (!this.#knowsKeys) {
      await recipient.findKeys(name);
    }
    return recipient.ask(name, value, options.requestId) as Promise<Answer>;
  }

  #recipient(options: ValueOptions): Recipient {
    return new Recipient(this.#masters, this.id, this.#keys, options);
  }

  /** Cancels the task; a running one is told to stop. An open saga compensates first. false: it had ended already. */
  async cancel(reason = "", options?: RequestOptions): Promise<boolean> {
    const body = { reason: reasonOf("cancel", reason) };
    return unlessFinished(this.#masters.change("POST", `/v1/tasks/${this.id}:cancel`, body, bounds("cancel()", options)));
  }

  /** Moves the task to the dead-letter queue, without compensating. A running task needs feature level 8. false: it had finished already. */
  async kill(reason = "", options: RequestOptions = {}): Promise<boolean> {
    requireOptions("kill()", options, REQUEST);
    return unlessFinished(this.#masters.change("POST", `/v1/tasks/${this.id}:kill`, { reason: reasonOf("kill", reason) }, options));
  }

  /** Runs a DEAD or CANCELLED task again, with new attempts. */
  async retry(options: RetryOptions = {}): Promise<TaskInfo<Result>> {
    requireOptions("retry()", options, RETRY);
    const { timeout, signal, changes, payload, dependents = true, ...rest } = options;
    const changed = payload ? withOptionsOf(payload, changes) : changes;
    const body: Json = { ...rest, dependents, changes: changed && toChanges("retry()", changed) };
    const path = `/v1/tasks/${this.id}:retry`;
    if (payload) {
      await checkInputs([payload]);
      const { spec: stored = {} } = await this.#masters.get(`/v1/tasks/${this.id}`, { timeout, signal });
      const { kind = "", queue = "default" } = stored;
      if (kind !== payload.kind) {
        throw new TypeError(`retry(): task ${this.id} has the kind "${kind}", not "${payload.kind}"`);
      }
      const target = changed?.queue ?? queue;
      const keys = payload.keys ?? (stored.content_type === SEALED ? (this.#keys ?? keysOfEncrypted(stored)) : undefined);
      const spec = payload.specWith(keys, undefined, target);
      const given = { payload: spec.payload ?? "", contentType: spec.contentType ?? "", queue: target };
      const payloads = new Payloads(this.#masters, this.#masters.limit({ timeout, signal }));
      const post = (fields: Json): Promise<Json> => payloads.post(path, given, () => ({ ...fields, ...given, queue: undefined }), { warnsInHeader: true });
      return toInfo(await sendRetry(body, post), this.#keys);
    }
    const record = await sendRetry(body, (fields) => this.#masters.change("POST", path, fields, { timeout, signal, warnsInHeader: true }));
    return toInfo(record, this.#keys);
  }

  /** Changes a SCHEDULED or READY task. `{ delay: 0 }` runs it now. */
  async update(changes: Changes, options: RequestOptions = {}): Promise<TaskInfo<Result>> {
    requireOptions("update()", options, REQUEST);
    const { timeout, signal } = options;
    const record = await this.#masters.change("PATCH", `/v1/tasks/${this.id}`, toChanges("update()", changes), { timeout, signal, warnsInHeader: true });
    return toInfo(record, this.#keys);
  }

  /** Deletes the record of a finished task and of its child tasks. Its idempotency key stays until it expires. */
  async delete(options: RequestOptions = {}): Promise<void> {
    requireOptions("delete()", options, REQUEST);
    await this.#masters.change("DELETE", `/v1/tasks/${this.id}`, undefined, options);
  }
}

hintAtMethods(Submitted, {
  waitUntilFinished: "result()",
  getState: "(await task.get()).state",
  remove: "cancel(), or delete() for a finished task",
  promote: "update({ delay: 0 })",
  changeDelay: "update({ delay })",
  changePriority: "update({ priority })",
});

/** Sends a retry, and again without `keepSteps: true` to masters that lack the field. They always keep the steps. */
async function sendRetry(body: Json, send: (fields: Json) => Promise<Json>): Promise<Json> {
  try {
    return await send(body);
  } catch (e) {
    if (body.keepSteps === true && e instanceof Refused && e.reason === "MALFORMED_REQUEST" && e.detail.includes('"keepSteps"')) {
      return send({ ...body, keepSteps: undefined });
    }
    throw e;
  }
}

async function unlessFinished(change: Promise<Json>): Promise<boolean> {
  try {
    await change;
  } catch (e) {
    if (e instanceof Refused && e.status === 409 && !e.reason) {
      return false; // no problem, but an outcome
    }
    throw e;
  }
  return true;
}
