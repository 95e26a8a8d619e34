/** Reads the values that a task publishes, and sends requests that the task's handler answers. */

import { type Shape, text } from "../core/checks.js";
import { type Duration, duration, toSeconds } from "../core/durations.js";
import { AskTimeout, NoAnswer, NoMaster, NotYet, NoValue, Refused, RequestRejected } from "../core/errors.js";
import { after, now, onAbort, pause } from "../core/pause.js";
import { checkInline, missingBlobReference, SEALED } from "../core/size-limits.js";
import { waitingForTask } from "../core/tracking.js";
import { CONTENT_TYPE, decodeContent, encodeInput, type Json } from "../core/values.js";
import type { Keys } from "../sealed/keys.js";
import { query } from "../transport/api.js";
import { fill } from "../transport/blobs.js";
import type { Masters } from "../transport/masters.js";
import { uniqueHex } from "../transport/numbers.js";
import { Payloads } from "../transport/payloads.js";
import { hasEnded } from "../transport/result-stream.js";
import { REQUEST } from "../transport/timeouts.js";
import { type ByKey, inScope, type KeyScope } from "./key-scope.js";
import { findKeys } from "./recipient-keys.js";

/**
 * How long the call that delivers a request waits for the answer, before polling takes over. The wait is short for two
 * reasons. The masters track the call to detect duplicates, so it should not stay open for long. The response also
 * provides the task's id, which a later timeout error needs.
 */
const FIRST_WAIT_SECONDS = 1;
/** The extra time after a wait in which the masters' response can still arrive. */
const GRACE_SECONDS = 1;

/** The options for reading a value that a task publishes. */
export interface ValueOptions {
  /**
   * A time limit, as seconds or as text such as "5s". `value` waits this long for the value to be published, and by
   * default does not wait. For `watchValue`, it limits the whole iteration, which has no limit by default.
   */
  timeout?: Duration | undefined;
  /** Aborts the wait. */
  signal?: AbortSignal | undefined;
}

/** The options for sending a request to a task. */
export interface AskOptions {
  /**
   * An idempotency key. A request with the same key is not delivered again, and gets the same answer. Default: a random
   * key.
   */
  requestId?: string | undefined;
  /**
   * How long to wait for the answer before `AskTimeout` is thrown, as seconds or as text such as "5s". Default: no
   * limit.
   */
  timeout?: Duration | undefined;
  /** Aborts the wait for the answer. The request itself is not withdrawn. */
  signal?: AbortSignal | undefined;
}

/** @internal */
export const ASK: Shape<AskOptions> = { ...REQUEST, requestId: text };

/**
 * @internal Encodes the name and the value of a signal or a request for the API's JSON. With `keys`, the value is
 * encrypted.
 */
export function signalFields(noun: "signal" | "request", name: string, value: unknown, keys: Keys | undefined): Json {
  const payload = encodeInput(value, `the ${noun} ${name}`) ?? "";
  const plain = { data: payload, type: payload && CONTENT_TYPE };
  const { data, type } = keys?.seal("signal", { kind: name }, plain) ?? plain;
  return checkInline({ name, payload: data, contentType: type }, `a ${noun}`);
}

/**
 * @internal The task that one call addresses, by id or by unique key. Once a unique key has been resolved to a task,
 * all further requests of the call go to that task.
 */
export class Recipient {
  #id = 0;
  readonly #uniqueKey: string | undefined;
  readonly #scope: KeyScope = {};
  readonly #signal: AbortSignal | undefined;
  /** The deadline of the call, on the clock of `now`. */
  readonly #deadline: number;
  readonly #hasTimeout: boolean;

  constructor(
    readonly masters: Masters,
    task: number | ByKey,
    private keys: Keys | undefined,
    { timeout, signal }: ValueOptions,
  ) {
    if (typeof task === "object") {
      this.#uniqueKey = task.uniqueKey;
      this.#scope = task;
    } else {
      this.#id = task;
    }
    this.#signal = signal;
    this.#hasTimeout = timeout !== undefined;
    this.#deadline = now() + toSeconds(timeout ?? Infinity);
  }

  get #secondsLeft(): number {
    return Math.max(this.#deadline - now(), 0);
  }

  async value(name: string): Promise<unknown> {
    const response = await this.#nextValue(name, 0, this.#hasTimeout);
    if (!response.value) {
      throw new NoValue(this.#id, name, response.state);
    }
    return this.#decode(response);
  }

  async *watch(name: string): AsyncGenerator<any, void, void> {
    for (let version = 0; ; ) {
      const response = await this.#nextValue(name, version, true);
      if (response.value) {
        version = response.value.index;
        yield this.#decode(response);
      }
      if (hasEnded(response)) {
        return;
      }
      if (!response.value || this.#secondsLeft === 0) {
        throw new NotYet(`task ${this.#id} has not finished within the timeout`);
      }
    }
  }

  /** Looks up the task's encryption keys, unless the caller has passed a definition with keys. Call it before `ask`. */
  async findKeys(name: string): Promise<void> {
    const task = this.#id || { ...this.#scope, uniqueKey: this.#uniqueKey! };
    this.keys ??= await findKeys(this.masters, task, name, {
      timeout: this.#hasTimeout ? this.#secondsLeft + GRACE_SECONDS : undefined,
      signal: this.#signal,
    });
  }

  /** Sends a request, and returns its answer. `start` is the task to submit if no task has the unique key. */
  async ask(name: string, value: unknown, requestId: string | undefined, start?: Json): Promise<unknown> {
    const request_id = requestId || uniqueHex(16);
    const request = { ...signalFields("request", name, value, this.keys), requestId: request_id };
    const late = (why: string): Error => new AskTimeout(`${why}; repeat request "${name}" with the requestId "${request_id}" to get its answer`, this.#id, request_id);
    let response: Json | undefined;
    try {
      response = await waitingForTask(this.#askTask(request, start));
      while (!response.value && this.#secondsLeft > 0) {
        response = await waitingForTask(this.#poll({ name, request_id }));
      }
      await this.#download(response);
    } catch (e) {
      throw e instanceof NoMaster && (response || e.maybe || this.#hasTimeout) ? late(e.message) : e;
    }
    if (!response.value) {
      throw late(`task ${this.#id} has not answered within the timeout`);
    }
    return this.#decode(response);
  }

  /** Calls AskTask, and returns its response in the same form as a response of GetValue. */
  async #askTask(request: Json, start: Json | undefined): Promise<Json> {
    const { masters } = this;
    const wait = Math.min(this.#secondsLeft, FIRST_WAIT_SECONDS);
    const limit = masters.limit({ timeout: this.#hasTimeout ? this.#secondsLeft + GRACE_SECONDS : undefined, signal: this.#signal });
    const body = { ...request, timeout: duration(wait), uniqueKey: this.#uniqueKey, start };
    const send = async (): Promise<Json> => {
      if (this.#id) {
        return masters.change("POST", `/v1/tasks/${this.#id}:ask`, body, { limit, wait });
      }
      const payloads = new Payloads(masters, limit);
      const ask = (): Promise<Json> => inScope(this.#scope, (fields) => masters.change("POST", "/v1/tasks:ask", { ...body, ...fields }, { limit, wait }));
      return payloads.supply(await payloads.refer(start ? [start] : []), ask);
    };
    const response = await this.#awaitResponse(send());
    return { ...response, value: response.answer };
  }

  /**
   * Reads a published value, and returns the first response whose value is newer than `version`. Returns a response
   * without a value if `waits` is false, the task has finished, or the time is up.
   */
  async #nextValue(name: string, version: number, waits: boolean): Promise<Json> {
    const which = { name, after: version || undefined };
    for (let gone; ; ) {
      const get = (scope: Json): Promise<Json> => this.masters.get(this.#path(which, scope), { signal: this.#signal });
      const response = await (waits ? waitingForTask(this.#poll(which)) : this.#awaitResponse(inScope(this.#scope, get)));
      await this.#download(response);
      // The value's blob is missing if a newer version has replaced it since the response.
      const missing = response.value && missingBlobReference(response.value, "result");
      if (response.value ? !missing || missing === gone : !waits || hasEnded(response) || this.#secondsLeft === 0) {
        return response;
      }
      gone = missing;
    }
  }

  #path(parameters: Json, scope: Json): string {
    return this.#id ? `/v1/tasks/${this.#id}:value?${query(parameters)}` : `/v1/tasks:value?${query({ ...parameters, ...scope, unique_key: this.#uniqueKey })}`;
  }

  /** Long-polls GetValue. If the caller has set a timeout, outages are retried until that timeout expires. */
  async #poll(parameters: Json): Promise<Json> {
    this.#signal?.throwIfAborted();
    const over = new AbortController();
    const disarm = after(this.#secondsLeft + GRACE_SECONDS, () =>
      over.abort(new NoMaster(`no master has answered in time (${this.masters.trouble || "no response"})`)),
    );
    const ignore = onAbort(this.#signal, () => over.abort(this.#signal!.reason));
    try {
      for (;;) {
        try {
          const wait = (scope: Json): Promise<Json> =>
            this.masters.wait((timeout) => this.#path({ ...parameters, timeout }, scope), this.#secondsLeft, over.signal);
          return await this.#awaitResponse(inScope(this.#scope, wait));
        } catch (e) {
          if (!(e instanceof NoMaster && this.#hasTimeout) || over.signal.aborted) {
            throw e;
          }
          await pause(0.05, over.signal);
        }
      }
    } finally {
      disarm();
      ignore();
    }
  }

  /**
   * Awaits a response, and records the id of its task. Converts rejections to RequestRejected or NoAnswer where they
   * apply.
   */
  async #awaitResponse(responding: Promise<Json>): Promise<Json> {
    try {
      const response = await responding;
      this.#id = Number(response.id);
      return response;
    } catch (e) {
      if (e instanceof Refused && (e.reason === "REQUEST_REJECTED" || e.reason === "NO_ANSWER")) {
        const { status, reason, detail, metadata } = e;
        throw new (reason === "NO_ANSWER" ? NoAnswer : RequestRejected)(status, { reason, detail, metadata });
      }
      throw e;
    }
  }

  /**
   * Downloads a value that is a blob. The call's timeout does not apply, because a short timeout would never allow the
   * download to finish.
   */
  async #download({ value }: Json): Promise<void> {
    if (value) {
      await fill(this.masters, this.#id, value, "result", { signal: this.#signal });
    }
  }

  #decode({ value, queue, kind }: Json): unknown {
    const what = value.request_id ? `the request "${value.name}" was carried out, but the answer` : `the value "${value.name}"`;
    if (missingBlobReference(value, "result")) {
      throw new Refused(404, { reason: "BLOB_GONE", detail: `${what} of task ${this.#id} is gone: it was large, and retention has removed it` });
    }
    const given = { data: value.result, type: value.content_type };
    if (!this.keys && given.type === SEALED) {
      // The advice names the requestId, because a request with a new ID would take effect a second time.
      const again = value.request_id ? `, and repeat it with the requestId "${value.request_id}"` : "";
      throw new TypeError(`${what} of task ${this.#id} is encrypted: pass the task's definition, which has its keys${again}`);
    }
    return decodeContent(this.keys?.open("result", { queue, kind }, given) ?? given);
  }
}
