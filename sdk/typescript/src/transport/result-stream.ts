/** Waits for tasks to finish. All of a client's waits share one WebSocket stream. */

import { setImmediate } from "node:timers";

import { NoMaster, NotYet, Refused } from "../core/errors.js";
import { after, now, onAbort, pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { CallOptions } from "./timeouts.js";
import type { WebSocket } from "./websocket.js";

const FINISHED = new Set(["SUCCEEDED", "DEAD", "CANCELLED"]);
/** The maximum number of task ids in one message. */
const MAX_IDS = 10_000;
/** The maximum number of tasks on one stream. Further tasks are queued until the stream has capacity. */
const MAX_WATCHED = 60_000;
/** After a fallback to long polling, the client waits this long before it tries to open a stream again. */
const POLL_FALLBACK_SECONDS = 60;
/** The minimum timeout for opening a stream, even if the earliest callers are about to time out. */
const MIN_CONNECT_SECONDS = 3;
/**
 * A wait with a timeout below this value only checks whether the task has finished. Such a wait uses a separate
 * request, because the stream sends nothing for an unfinished task.
 */
const SHORT_WAIT_SECONDS = 0.25;

/** Reports whether a task's record shows that the task has finished. */
export function hasEnded(record: Json): boolean {
  return FINISHED.has(record.state);
}

interface Caller {
  readonly since: number;
  resolve(record: Json): void;
  reject(error: unknown): void;
}

/** A task for which callers wait. */
interface Watch {
  readonly callers: Set<Caller>;
  /** Aborts the long poll. It is set only if the task is long-polled instead of watched on the stream. */
  polling?: AbortController;
}

/** The part of Masters that waiting for results uses. */
interface Source {
  readonly patience: number;
  readonly trouble: string;
  readonly settings: { readonly tokenFile?: string };
  readonly expired: Refused | undefined;
  get(path: string, options: CallOptions): Promise<Json>;
  wait(path: (wait: string) => string, most: number, signal: AbortSignal, first: boolean): Promise<Json>;
  socket(path: string, options: CallOptions): Promise<WebSocket | undefined>;
  leave(at: number): void;
}

/**
 * Waits for tasks over a WebSocket. It falls back to long polling if the master or a proxy does not support the
 * WebSocket.
 */
export class Watcher {
  readonly #watches = new Map<number, Watch>();
  readonly #unsent = new Set<number>();
  /** The ids of the tasks that the current stream watches. */
  readonly #sent = new Set<number>();
  #forget: number[] = [];
  #stream: WebSocket | undefined;
  /** Aborts `#run`. It is set only while `#run` is running. */
  #connecting: AbortController | undefined;
  #pollUntil = -Infinity;
  #isFlushScheduled = false;

  constructor(readonly masters: Source) {}

  /** Returns the record of a task once the task has finished. Throws NotYet after `seconds`. */
  wait(id: number, seconds: number, signal: AbortSignal | undefined): Promise<Json> {
    if (seconds < SHORT_WAIT_SECONDS) {
      return this.#checkOnce(id, seconds, signal);
    }
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const leave = (): void => {
        disarm();
        ignore();
        this.#remove(id, caller);
      };
      const caller: Caller = {
        since: now(),
        resolve: (record) => (leave(), resolve(record)),
        reject: (error) => (leave(), reject(error)),
      };
      const disarm = after(seconds, () => caller.reject(this.#notYet(id, seconds)));
      const ignore = onAbort(signal, () => caller.reject(signal!.reason));
      this.#add(id, caller);
    });
  }

  /** Closes the stream if it is idle. */
  close(): void {
    if (this.#watches.size === 0) {
      this.#stream?.close();
    }
  }

  #notYet(id: number, seconds: number): NotYet | Refused {
    const { trouble, expired } = this.masters;
    return expired ?? new NotYet(`task ${id} has not ended within ${seconds} s${trouble && `: no master answers (${trouble})`}`);
  }

  async #checkOnce(id: number, seconds: number, signal: AbortSignal | undefined): Promise<Json> {
    const wait = Math.max(seconds, 0.001);
    try {
      const record = await this.masters.get(`/v1/tasks/${id}:wait?timeout=${wait.toFixed(3)}s`, { timeout: wait + 1, signal });
      if (hasEnded(record)) {
        return record;
      }
    } catch (e) {
      if (!(e instanceof NoMaster)) {
        throw e;
      }
    }
    throw this.#notYet(id, seconds);
  }

  #add(id: number, caller: Caller): void {
    const known = this.#watches.get(id);
    if (known) {
      known.callers.add(caller);
      return;
    }
    this.#watches.set(id, { callers: new Set([caller]) });
    // An invalid id would close the stream for all callers, so it is sent in a separate request, which gets the
    // master's error.
    if (now() < this.#pollUntil || !(Number.isSafeInteger(id) && id > 0)) {
      void this.#poll(id);
    } else {
      this.#unsent.add(id);
      this.#scheduleFlush();
    }
  }

  #remove(id: number, caller: Caller): void {
    const watch = this.#watches.get(id);
    if (watch?.callers.delete(caller) && watch.callers.size === 0) {
      this.#watches.delete(id);
      watch.polling?.abort();
      this.#unsent.delete(id);
      if (this.#sent.delete(id)) {
        this.#forget.push(id);
      }
      this.#scheduleFlush();
    }
  }

  #forEachCaller(id: number, act: (caller: Caller) => void): void {
    this.#watches.get(id)?.callers.forEach(act);
  }

  #scheduleFlush(): void {
    if (!this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      setImmediate(() => {
        this.#isFlushScheduled = false;
        this.#flush();
      });
    }
  }

  #flush(): void {
    const stream = this.#stream;
    if (!stream) {
      if (this.#unsent.size === 0) {
        this.#connecting?.abort();
      } else if (!this.#connecting) {
        void this.#run();
      }
      return;
    }
    while (this.#forget.length > 0) {
      stream.send({ forget: this.#forget.splice(0, MAX_IDS) });
    }
    const ids: number[] = [];
    for (const id of this.#unsent) {
      if (this.#sent.size >= MAX_WATCHED) {
        break;
      }
      this.#unsent.delete(id);
      this.#sent.add(id);
      ids.push(id);
    }
    while (ids.length > 0) {
      stream.send({ ids: ids.splice(0, MAX_IDS) });
    }
    stream.busy = this.#sent.size > 0;
  }

  /** Keeps a stream open, and reconnects after failures, as long as there are tasks to watch. */
  async #run(): Promise<void> {
    const { signal } = (this.#connecting = new AbortController());
    let heard = now(); // the last time at which a stream worked
    for (let failures = 0; this.#unsent.size > 0 && !signal.aborted; failures++) {
      let why: unknown;
      try {
        const { patience } = this.masters;
        const timeout = Math.max(heard + patience - now(), Math.min(patience || MIN_CONNECT_SECONDS, MIN_CONNECT_SECONDS));
        const stream = await this.masters.socket("/v1/tasks:watch", { patience: 0.5, timeout, signal, warns: true });
        if (!stream) {
          this.#pollAll();
          break;
        }
        const { worked, refusal } = await this.#listen(stream);
        if (worked) {
          [heard, failures] = [now(), 0];
        }
        if (refusal && refusal.status < 500 && refusal.reason !== "TOKEN_EXPIRED") {
          // One task may be the cause, such as a task that the token may not see. Separate requests show which task it
          // is.
          this.#pollAll();
          break;
        }
        why = new NoMaster(`no master has answered in time (${refusal?.message ?? "the stream closes"})`);
      } catch (e) {
        why = e;
      }
      if (!signal.aborted) {
        this.#fail(why, heard);
        await pause(this.#unsent.size > 0 ? Math.min(0.01 * 2 ** failures, 0.25) : 0, signal);
      }
    }
    this.#connecting = undefined;
    // A new caller may have arrived since the signal fired.
    this.#scheduleFlush();
  }

  /**
   * Rejects the waiting callers with an error. During an outage, a caller is rejected only once its patience has run
   * out. `heard` is the time at which the outage started.
   */
  #fail(error: unknown, heard: number): void {
    const over = ({ since }: Caller): boolean => now() - Math.max(since, heard) >= this.masters.patience;
    const renewable = error instanceof Refused && error.reason === "TOKEN_EXPIRED" && this.masters.settings.tokenFile;
    for (const id of this.#unsent) {
      this.#forEachCaller(id, (caller) => (!(error instanceof NoMaster || renewable) || over(caller)) && caller.reject(error));
    }
  }

  async #listen(stream: WebSocket): Promise<{ worked: boolean; refusal: Refused | undefined }> {
    let worked = false;
    this.#stream = stream;
    const ended = stream.read((message) => {
      worked = true;
      this.#receive(message);
    });
    this.#flush();
    const refusal = await ended;
    if (this.#sent.size > 0 && !(refusal && refusal.status < 500)) {
      this.masters.leave(stream.at);
    }
    this.#stream = undefined;
    this.#sent.forEach((id) => this.#unsent.add(id));
    this.#sent.clear();
    this.#forget = [];
    return { worked, refusal };
  }

  #receive({ ended = [], unknown = [], forgotten = [] }: Json): void {
    for (const record of ended as Json[]) {
      this.#sent.delete(Number(record.id));
      this.#forEachCaller(Number(record.id), (caller) => caller.resolve(record));
    }
    for (const id of [...unknown, ...forgotten].map(Number)) {
      this.#sent.delete(id);
      void this.#poll(id); // a separate request gets the master's own error
    }
  }

  #pollAll(): void {
    this.#pollUntil = now() + POLL_FALLBACK_SECONDS;
    this.#unsent.forEach((id) => void this.#poll(id));
    this.#unsent.clear();
  }

  async #poll(id: number): Promise<void> {
    const watch = this.#watches.get(id);
    if (!watch || watch.polling) {
      return;
    }
    const { signal } = (watch.polling = new AbortController());
    try {
      for (let first = true; !signal.aborted; first = false) {
        const record = await this.masters.wait((wait) => `/v1/tasks/${id}:wait?timeout=${wait}`, Infinity, signal, first);
        if (hasEnded(record)) {
          watch.callers.forEach((caller) => caller.resolve(record));
        }
      }
    } catch (e) {
      watch.callers.forEach((caller) => caller.reject(e));
    }
  }
}
