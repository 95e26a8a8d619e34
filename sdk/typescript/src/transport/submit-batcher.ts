/** Combines concurrent submits into shared requests. Each submit still gets its own result or error. */

import { setImmediate } from "node:timers";

import { Refused } from "../core/errors.js";
import { after, now, Trigger } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { type CallOptions, Limit } from "./timeouts.js";
import { isTooOld } from "./version-check.js";

/** The maximum number of tasks in one request. */
export const MAX_TASKS = 1000;
/** The maximum size of the tasks in one request. The masters accept requests of up to 1 MiB. */
export const MAX_BYTES = 900 << 10;

// Requests are sent concurrently only if they take longer than this. While requests are fast, sending one at a time
// gives the largest batches. On a slow link, that would make each submit wait too long for the previous request.
const FAST_REQUEST_SECONDS = 0.01;
const MAX_REQUESTS = 4;

// Most submits finish within this time. Until then they share one timer, instead of each having a timer for its
// timeout.
const SHARED_TIMER_SECONDS = 0.1;

/** Matches the rejection reasons that apply to a whole request, and that no single task causes. */
const WHOLE_REQUEST_REASONS = /^(|DISK_LOW|MEMORY_LOW|TOO_MANY_CALLS|CALL_.*)$/;

/** The masters' response to one submit. */
export interface Receipt {
  id: number;
  existing: boolean | undefined;
  replaced: boolean | undefined;
}

/** A request that carries one or more submits. */
interface Request {
  /** True if the masters may have accepted the request. */
  maybe: boolean;
  /** The number of callers that still wait for the request. */
  left: number;
  /** Fires when no caller waits for the request any more. */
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

/** Batches the submits that arrive while earlier requests are in flight. A lone submit is never delayed. */
export class Submitter {
  #queue: Submit[] = [];
  /** The number of requests in flight. */
  #requests = 0;
  /** The start time of the latest request. */
  #lastStart = 0;
  /** The duration of the request that finished last, in seconds. */
  #lastDuration = 0;
  /** The time at which a request last succeeded. */
  #lastSuccess = -Infinity;
  #isFlushScheduled = false;
  #unwatched: Submit[] = [];
  /** Cancels the timer that the submits in `#unwatched` share. */
  #disarm: (() => void) | undefined;

  constructor(readonly masters: Sender) {}

  /** Submits a task, given as the API's JSON. */
  submit(spec: string, limit: Limit): Promise<Receipt> {
    return new Promise((resolve, reject) => {
      const submit = new Submit(spec, limit, resolve, reject);
      if (limit.signal || limit.seconds <= SHARED_TIMER_SECONDS) {
        this.#watch(submit);
      } else if (this.#unwatched.push(submit) === 1) {
        this.#disarm = after(SHARED_TIMER_SECONDS, () => this.#unwatched.splice(0).forEach((one) => this.#watch(one)));
      }
      this.#queue.push(submit);
      this.#scheduleFlush();
    });
  }

  #watch(submit: Submit): void {
    if (!submit.over) {
      submit.dismiss = submit.limit.watch(() => this.#giveUp(submit), () => (submit.request ? -Infinity : this.#lastSuccess));
    }
  }

  #giveUp(submit: Submit): void {
    const { limit, request } = submit;
    submit.end().reject(limit.signal?.aborted ? limit.signal.reason : this.masters.late(limit, request?.maybe));
    if (request && --request.left === 0) {
      request.abandoned.abort();
    }
  }

  /** Sends the queued submits after this turn of the event loop, so that other callers can still join them. */
  #scheduleFlush(): void {
    if (!this.#isFlushScheduled && this.#queue.length > 0) {
      this.#isFlushScheduled = true;
      setImmediate(() => {
        this.#isFlushScheduled = false;
        while (this.#queue.length > 0 && this.#mayRequest()) {
          void this.#run(this.#take());
        }
      });
    }
  }

  #mayRequest(): boolean {
    return this.#requests === 0
      || (this.#requests < MAX_REQUESTS && Math.max(this.#lastDuration, now() - this.#lastStart) > FAST_REQUEST_SECONDS);
  }

  /** Removes and returns as many queued submits as fit into one request. */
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
        submit.limit.renew(this.#lastSuccess);
        taken.push(submit);
      }
    }
    this.#queue.splice(0, count);
    return taken;
  }

  async #run(submits: Submit[]): Promise<void> {
    const began = (this.#lastStart = now());
    this.#requests++;
    await this.#send(submits);
    this.#requests--;
    this.#unwatched = this.#unwatched.filter((submit) => !submit.over);
    if (this.#unwatched.length === 0) {
      this.#disarm?.();
    }
    this.#lastDuration = now() - began;
    this.#scheduleFlush();
  }

  /**
   * Sends submits in one request. The masters accept a request entirely or not at all, so a rejected request is
   * bisected until only the tasks that cause the rejection fail.
   */
  async #send(all: Submit[]): Promise<void> {
    let submits = all.filter((submit) => !submit.over);
    if (submits.length === 0) {
      return;
    }
    const request = { maybe: false, left: submits.length, abandoned: new Trigger() };
    submits.forEach((submit) => (submit.request = request));
    // A single task is sent without a batch, so that its errors name its fields without an index.
    const alone = submits.length === 1;
    const body = (): string => {
      submits = submits.filter((submit) => !submit.over);
      return alone ? submits[0]!.spec : `{"tasks":[${submits.map((submit) => submit.spec).join(",")}]}`;
    };
    // The request is retried until its callers have timed out, unless the client allows only a single try.
    const patience = this.masters.patience && Infinity;
    const options = { outcome: request, patience, limit: new Limit({ signal: request.abandoned }, Infinity) };
    try {
      if (alone) {
        const { id, existing, replaced } = await this.masters.change("POST", "/v1/tasks", body, options);
        this.#accept(submits, { ids: [id], existing: [existing], replaced: [replaced] });
      } else {
        const answer = await this.masters.change("POST", "/v1/tasks:batch", body, options);
        // `body` has removed the abandoned submits from `submits`, so they match the response.
        this.#accept(submits, answer);
      }
    } catch (e) {
      if (alone || !mayBeCausedByOneTask(e)) {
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
    this.#lastSuccess = now();
    submits.forEach((submit, i) => submit.end().resolve({ id: Number(ids[i]), existing: existing[i], replaced: replaced[i] }));
  }
}

function mayBeCausedByOneTask(error: unknown): boolean {
  if (!(error instanceof Refused) || isTooOld(error)) {
    return false;
  }
  return error.status === 413 || (error.status < 500 && error.status !== 401 && !WHOLE_REQUEST_REASONS.test(error.reason));
}
