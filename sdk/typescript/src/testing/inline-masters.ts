/** Implements the part of Masters that a client needs in inline mode, on top of an InlineCluster. */

import { NotYet, Refused, TaskraftError } from "../core/errors.js";
import { OLDEST_LEVEL } from "../core/feature.js";
import { after, onAbort, pause } from "../core/pause.js";
import { checkSpecs } from "../core/spec-checks.js";
import type { Json } from "../core/values.js";
import { hasEnded } from "../transport/result-stream.js";
import { Limit, type RequestOptions } from "../transport/timeouts.js";
import type { InlineHost, InlineWorker } from "../worker/inline-host.js";
import type { InlineCluster } from "./inline-cluster.js";

/** The interval between two polls for a published value. */
const POLL_INTERVAL_SECONDS = 0.005;

/** @internal Replaces a client's Masters in inline mode. It routes each API request to the InlineCluster. */
export class InlineMasters implements InlineHost {
  readonly cluster = "";
  readonly patience = Infinity;
  readonly submitter = { submit: (spec: string) => this.change("POST", "/v1/tasks", spec) };
  readonly watcher = { wait: (id: number, seconds: number, signal?: AbortSignal) => this.#result(id, seconds, signal) };

  constructor(
    readonly inline: InlineCluster,
    readonly maxPayload: number,
  ) {}

  limit(options: RequestOptions): Limit {
    return new Limit(options, Infinity);
  }

  serve(worker: InlineWorker, stopped: AbortSignal): Promise<void> {
    return this.inline.serve(worker, stopped);
  }

  async get(path: string): Promise<Json> {
    if (path === "/v1/cluster/status") {
      // The limit is infinite, so that the client never uploads a payload as a blob.
      return { feature_level: OLDEST_LEVEL, blobs: { max_payload: Infinity } };
    }
    const [, of, parameters] = /^\/v1\/tasks(?:\/(\d+))?:value\?(.*)$/.exec(path) ?? [];
    if (parameters) {
      return this.inline.value(of ? Number(of) : undefined, Object.fromEntries(new URLSearchParams(parameters)));
    }
    if (path.startsWith("/v1/tasks:find?")) {
      const { unique_key, request_id, queue, kind } = Object.fromEntries(new URLSearchParams(path.slice(path.indexOf("?"))));
      return request_id ? this.inline.findByRequestId(request_id, { queue, kind }) : this.inline.find({ uniqueKey: unique_key!, queue, kind });
    }
    const [, id] = /^\/v1\/tasks\/(\d+)$/.exec(path) ?? unsupported(path);
    return this.inline.exported(Number(id));
  }

  /** Polls for a published value. Waiting advances the clock, so the timeouts of signal waits expire. */
  async wait(path: (wait: string) => string, _most: number, signal: AbortSignal): Promise<Json> {
    const response = await this.get(path("0s"));
    if (response.value || hasEnded(response)) {
      return response;
    }
    if (!(await this.inline.passTime(response.id))) {
      await pause(POLL_INTERVAL_SECONDS, signal);
    }
    signal.throwIfAborted();
    return this.get(path("0s"));
  }

  async change(method: string, path: string, sent: string | Json): Promise<Json> {
    const body: Json = typeof sent === "string" ? JSON.parse(sent) : sent;
    const [, id, verb] = /^\/v1\/tasks(?:\/(\d+))?(:batch|:cancel|:kill|:signal|:ask)?$/.exec(path) ?? unsupported(path);
    if (id && method === "PATCH") {
      const { keepStart, ...changes } = JSON.parse(JSON.stringify(body));
      // Only a retry may have keepStart, so a true value is left in for the check to reject.
      checkSpecs({ "changes.": keepStart ? body : changes }, this.maxPayload);
      return this.inline.update(Number(id), changes);
    }
    if (!id && verb === ":batch") {
      checkSpecs(Object.fromEntries(body.tasks.map((spec: Json, i: number) => [`tasks[${i}].`, spec])), this.maxPayload);
      const ids: number[] = [];
      for (const spec of body.tasks) {
        ids.push(await this.inline.submit(spec));
      }
      return { ids };
    }
    if (!verb && !id && !body.broadcast) {
      checkSpecs({ "": body }, this.maxPayload);
      return { id: await this.inline.submit(body) };
    }
    if (verb === ":ask") {
      checkSpecs(body.start ? { "start.": body.start } : {}, this.maxPayload);
      return this.inline.ask(id ? Number(id) : undefined, body);
    }
    if (!id && verb === ":signal") {
      checkSpecs(body.start ? { "start.": body.start } : {}, this.maxPayload);
      return this.inline.signalByKey(body);
    }
    if (id && verb === ":signal") {
      await this.inline.signal(Number(id), body);
    } else if (!id || (verb !== ":cancel" && verb !== ":kill")) {
      unsupported(path);
    } else if (!(await this.inline[verb === ":kill" ? "kill" : "cancel"](Number(id), body.reason))) {
      throw new Refused(409, {});
    }
    return {};
  }

  async call(_method: string, path: string): Promise<never> {
    return unsupported(path);
  }

  #result(id: number, seconds: number, signal: AbortSignal | undefined): Promise<Json> {
    const undo: (() => void)[] = [];
    return new Promise<Json>((resolve, reject) => {
      signal?.throwIfAborted();
      undo.push(after(seconds, () => reject(new NotYet(`task ${id} has not ended within ${seconds} s`))));
      undo.push(onAbort(signal, () => reject(signal!.reason)));
      this.inline.finished(id).then(resolve, reject);
    }).finally(() => undo.forEach((one) => one()));
  }
}

function unsupported(path: string): never {
  throw new TaskraftError(`inline mode can only submit, read, find, update, signal, ask, cancel and kill single tasks: ${path} needs Master.open()`);
}
