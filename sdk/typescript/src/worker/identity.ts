/** Who a worker is, and how it speaks to the masters. */

import { hostname } from "node:os";

import { NoMaster, type TaskraftError } from "../core/errors.js";
import { COMPENSATIONS, DECLARATIONS, OLDEST_LEVEL, SUPERVISION } from "../core/feature.js";
import { now, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { type Amounts, seconds } from "../tasks/call.js";
import type { Masters } from "../transport/masters.js";
import { uniqueHex } from "../transport/numbers.js";
import type { CallOptions } from "../transport/timeouts.js";
import type { Emitter } from "./events.js";
import type { Declarer } from "./schedules.js";

export const GONE = new Set(["NO_SESSION", "BOOT_REPLACED"]); // the tasks are others' by now
export const BAD = new Set(["INVALID_FIELD", "BODY_TOO_LARGE", "MALFORMED_REQUEST"]); // it is a report's own fault

/** What a worker says of itself when it asks for tasks. */
export interface Hello {
  queues: { queue: string; weight: number; slots: number | undefined }[];
  kinds: string[];
  /** The API's KindLimit for each kind that has limits. Unset if no kind has any, because older masters reject the field. */
  limits: Json[] | undefined;
  labels: Readonly<Record<string, string>>;
  /** What its tasks share. */
  has: Amounts | undefined;
  /** It goes on with tasks that have recorded steps. */
  steps: true;
  /** How long the masters wait for a heartbeat, if the user has chosen that. */
  ttl: string | undefined;
}

/** A worker's id, and the random name of its process. */
export class Identity {
  boot = uniqueHex(16);
  id: string;
  /** The user has given no id. */
  generated: boolean;
  ttl: number; // seconds that the masters wait for a silent worker
  /** Throws if a queue is in another cluster. */
  checkQueue: (queue: string | undefined) => void = () => undefined;
  declarer: Declarer | undefined;
  /** The feature level for which the latest request for tasks was written. */
  level = 0;
  #session = ""; // the latest session's id and level
  #told = -Infinity; // when it was logged that no master answers

  constructor(
    readonly masters: Masters,
    readonly hello: Hello,
    readonly log: (text: string) => void,
    readonly events: Emitter,
    id = "",
  ) {
    this.id = id || generateId(this.boot);
    this.generated = !id;
    this.ttl = seconds(hello.ttl) || 10;
  }

  /** Becomes a new process to the masters, and a new worker unless the user gave the id. */
  renew(): void {
    this.boot = uniqueHex(16);
    if (this.generated) {
      this.id = generateId(this.boot);
    }
  }

  /** Returns the name of a limit in `hello`, which a cluster below WORKER_LIMITS would not enforce. */
  findLimit(): string | undefined {
    const { limits: [limit] = [], queues } = this.hello;
    if (limit) {
      return `the option ${limit.max_running ? "maxRunning" : "rate"} of task "${limit.kind}"`;
    }
    return queues.some(({ slots }) => slots) ? "the worker's option queueSlots" : undefined;
  }

  /** Returns the fields of a request for tasks that depend on the cluster's feature level. */
  announcement(hasSupervision: boolean): Json {
    this.level = hasSupervision ? SUPERVISION : OLDEST_LEVEL;
    const { app = "", announced } = this.declarer ?? {};
    const fields: Json = {};
    if (this.level >= SUPERVISION) {
      fields.supervises = true;
    }
    if (this.level >= COMPENSATIONS) {
      fields.compensates = true;
    }
    if (announced && this.level >= DECLARATIONS) {
      fields.declarations = { schedules: announced };
    }
    if (announced && app) {
      fields.app = app;
      fields.schedules = Object.fromEntries(announced.map(({ name, revision }) => [name, revision]));
    }
    return fields;
  }

  /** Notes the session in the masters' response to an attach or a poll. */
  noteSession({ session }: Json): void {
    if (this.#session !== `${session} ${this.level}`) {
      this.#session = `${session} ${this.level}`;
      this.declarer?.onSessionOpened();
    }
  }

  /** Makes one of the worker's own requests. All of them are safe to repeat. */
  async ask(verb: string, body: Json, options: CallOptions): Promise<Json> {
    const path = `/v1/workers/${encodeURIComponent(this.id)}:${verb}`;
    const answer = await this.masters.call("POST", path, { boot_id: this.boot, ...body }, { patience: 3, ...options });
    let said: Json;
    try {
      said = answer.json();
    } catch (e) {
      await pause(1, options.signal); // something else than a master has answered
      throw new NoMaster(`the answer cannot be read: ${(e as Error).message}`, true);
    }
    this.answered(said);
    return said;
  }

  /** Reports whether the masters must be shown that assignments have arrived, before a handler can block the event loop. */
  needsAcknowledgement(assignments: Json[] = []): boolean {
    return assignments.some(({ timeout }) => seconds(timeout) < 2 * this.ttl);
  }

  /** Returns why the child task of one of these waits cannot be in this cluster. */
  checkChildren(parks: readonly Json[]): string | undefined {
    try {
      parks.forEach(({ call }) => call && this.checkQueue(call.queue));
      return undefined;
    } catch (e) {
      return (e as Error).message;
    }
  }

  /** Notes an answer of a master. */
  answered({ ttl }: Json): void {
    if (this.#told > 0) {
      this.log("a master answers again");
      this.events.emit("reconnected");
    }
    this.#told = -Infinity;
    this.ttl = seconds(ttl) || this.ttl;
  }

  /** Logs that no master answers, now and then. */
  silence(why: TaskraftError): void {
    if (this.#told < 0) {
      this.events.emit("disconnected", why);
    }
    if (now() - this.#told > 300) {
      this.#told = now();
      this.log(`${why.message}; trying again`);
    }
  }
}

function generateId(boot: string): string {
  const host = hostname().toLowerCase().replace(/[^a-z0-9]+/g, "-").slice(0, 40).replace(/^-|-$/g, "");
  return `${host || "worker"}-${boot.slice(0, 8)}`;
}
