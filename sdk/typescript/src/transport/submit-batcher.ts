/** Concurrent submits, which share requests. Each still gets its own result or error. */

import { setImmediate } from "node:timers";

import { Refused } from "../core/errors.js";
import { after, now, Trigger } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { type CallOptions, Limit } from "./timeouts.js";
import { isTooOld } from "./version-check.js";

export const MAX_TASKS = 1000; // in one request
export const MAX_BYTES = 900 << 10; // of one request, which may have 1 MiB

// While requests are fast, one at a time carries the most tasks. On a slow link a submit must not wait for a whole
// request of others.
const FAST = 0.01; // seconds
const MAX_REQUESTS = 4;

// Most submits end within this many seconds. Until then they share one timer.
const UNWATCHED = 0.1;

/** Reasons that no single task of a request causes. */
const GENERAL = /^(|DISK_LOW|MEMORY_LOW|TOO_MANY_CALLS|CALL_.*)$/;

/** What the masters have done with a submit. */
export interface Receipt {
  id: number;
  existing: boolean | undefined;
  replaced: boolean | undefined;
}

/** A request with several submits. */
interface Request {
  /** The masters may have accepted it. */
  maybe: boolean;
  /** How many of its callers still wait. */
  left: number;
  /** Fires when none does. */
  readonly abandoned: Trigger;
}

/** One caller's submit. */
class Submit {
  request: Request | undefined;
  over = false;
  dismiss: (() => void) | undefined;

  constructor(
    readonly spec: string,
    readonly limit: Limit,
    readonly resolve: (receipt: Receipt) => void,
    readonly reject: (error: unknown) => void,
  ) {}

  end(): this {
    this.over = true;
    this.dismiss?.();
    return this;
  }
}

/** The part of Masters that submits use. */
interface Sender {
  readonly patience: number;
  change(method: string, path: string, body: unknown, options: CallOptions): Promise<Json>;
  late(limit: Limit, maybe?: boolean): Error;
}

/** Sends the submits that have arrived while earlier requests were under way. A lone submit never waits. */
export class Submitter {
  #queue: Submit[] = [];
  #requests = 0; // under way
  #began = 0; // when the latest one did
  #took = 0; // by the one that ended last
  #progress = -Infinity; // when one last succeeded
  #planned = false;
  #unwatched: Submit[] = [];
  #disarm: (() => void) | undefined; // their timer

  constructor(readonly masters: Sender) {}

  /** Submits a task, given as the API's JSON. */
  submit(spec: string, limit: Limit): Promise<Receipt> {
    return new Promise((resolve, reject) => {
      const submit = new Submit(spec, limit, resolve, reject);
      if (limit.signal || limit.seconds <= UNWATCHED) {
        this.#watch(submit);
      } else if (this.#unwatched.push(submit) === 1) {
        this.#disarm = after(UNWATCHED, () => this.#unwatched.splice(0).forEach((one) => this.#watch(one)));
      }
      this.#queue.push(submit);
      this.#plan();
    });
  }

  #watch(submit: Submit): void {
    if (!submit.over) {
      submit.dismiss = submit.limit.watch(() => this.#giveUp(submit), () => (submit.request ? -Infinity : this.#progress));
    }
  }

  #giveUp(submit: Submit): void {
    const { limit, request } = submit;
    submit.end().reject(limit.signal?.aborted ? limit.signal.reason : this.masters.late(limit, request?.maybe));
    if (request && --request.left === 0) {
      request.abandoned.abort();
    }
  }

  /** Sends the queue after this turn of the event loop, in which other callers may add to it. */
  #plan(): void {
    if (!this.#planned && this.#queue.length > 0) {
      this.#planned = true;
      setImmediate(() => {
        this.#planned = false;
        while (this.#queue.length > 0 && this.#mayRequest()) {
          void this.#run(this.#take());
        }
      });
    }
  }

  #mayRequest(): boolean {
    return this.#requests === 0 || (this.#requests < MAX_REQUESTS && Math.max(this.#took, now() - this.#began) > FAST);
  }

  /** Removes as many submits from the queue as a request has room for. */
  #take(): Submit[] {
    const taken: Submit[] = [];
    let size = 0;
    let count = 0;
    for (const submit of this.#queue) {
      size += submit.over ? 0 : Buffer.byteLength(submit.spec) + 1;
      if (taken.length === MAX_TASKS || (taken.length > 0 && size > MAX_BYTES)) {
        break;
      }
      count++;
      if (!submit.over) {
        submit.limit.renew(this.#progress);
        taken.push(submit);
      }
    }
    this.#queue.splice(0, count);
    return taken;
  }

  async #run(submits: Submit[]): Promise<void> {
    const began = (this.#began = now());
    this.#requests++;
    await this.#send(submits);
    this.#requests--;
    this.#unwatched = this.#unwatched.filter((submit) => !submit.over);
    if (this.#unwatched.length === 0) {
      this.#disarm?.();
    }
    this.#took = now() - began;
    this.#plan();
  }

  /** A request is accepted whole or not at all, so a rejected one is halved until only the guilty tasks are rejected. */
  async #send(all: Submit[]): Promise<void> {
    let submits = all.filter((submit) => !submit.over);
    if (submits.length === 0) {
      return;
    }
    const request = { maybe: false, left: submits.length, abandoned: new Trigger() };
    submits.forEach((submit) => (submit.request = request));
    const alone = submits.length === 1; // its errors then name its fields without an index
    const body = (): string => {
      submits = submits.filter((submit) => !submit.over);
      return alone ? submits[0]!.spec : `{"tasks":[${submits.map((submit) => submit.spec).join(",")}]}`;
    };
    // The callers' limits end the request, unless the client allows only a single try.
    const patience = this.masters.patience && Infinity;
    const options = { outcome: request, patience, limit: new Limit({ signal: request.abandoned }, Infinity) };
    try {
      if (alone) {
        const { id, existing, replaced } = await this.masters.change("POST", "/v1/tasks", body, options);
        this.#accept(submits, { ids: [id], existing: [existing], replaced: [replaced] });
      } else {
        const answer = await this.masters.change("POST", "/v1/tasks:batch", body, options);
        this.#accept(submits, answer); // as `body` has left them
      }
    } catch (e) {
      if (alone || !mayBeOneTask(e)) {
        submits.forEach((submit) => submit.end().reject(e));
        return;
      }
      request.maybe = false;
      const half = Math.ceil(submits.length / 2);
      await this.#send(submits.slice(0, half));
      await this.#send(submits.slice(half));
    }
  }

  #accept(submits: Submit[], { ids, existing = [], replaced = [] }: Json): void {
    this.#progress = now();
    submits.forEach((submit, i) => submit.end().resolve({ id: Number(ids[i]), existing: existing[i], replaced: replaced[i] }));
  }
}

function mayBeOneTask(error: unknown): boolean {
  if (!(error instanceof Refused) || isTooOld(error)) {
    return false;
  }
  return error.status === 413 || (error.status < 500 && error.status !== 401 && !GENERAL.test(error.reason));
}
