/** The life of a worker. */

import { AsyncResource } from "node:async_hooks";

import { type Client, client } from "../client/client.js";
import { hintAtMethods } from "../core/bullmq.js";
import * as is from "../core/checks.js";
import { type Duration, duration, parseSeconds, toSeconds } from "../core/durations.js";
import { HandlerStuck } from "../core/errors.js";
import { guardLog, log as logToStderr } from "../core/log.js";
import { now, onAbort } from "../core/pause.js";
import { shared } from "../core/shared.js";
import type { Attempt } from "../handler/attempt.js";
import type { AnyTask } from "../handler/execute.js";
import { toKindLimit } from "../handler/kind-limits.js";
import { Isolates } from "../isolation/isolates.js";
import type { Amounts } from "../tasks/call.js";
import { Emitter, type Listener, type Listeners, type WorkerEvents } from "./events.js";
import { type Health, HealthServer } from "./health.js";
import { Identity } from "./identity.js";
import { isInlineHost } from "./inline-host.js";
import { KeptLimits } from "./kept-limits.js";
import { Link } from "./link.js";
import type { Middleware } from "./middleware.js";
import { failed, released, type Report } from "./report.js";
import { Runner } from "./runner.js";
import { Declarer } from "./schedules.js";
import { Slots } from "./slots.js";
import { SnoozeLoops } from "./snooze-loops.js";
import { Starter } from "./starter.js";
import { Suspensions } from "./suspensions.js";
import { isStuck } from "./table.js";
import { WaitingSlots } from "./waiting-slots.js";

const STOP_GRACE = 5; // seconds for handlers that were told to stop

/** How a worker runs. Times are seconds. A worker also takes a `drainTimeout` such as "30s". */
export interface WorkerOptions<Time extends Duration = number> {
  /** How many tasks run at once, 1 to 4096; default 16. */
  slots?: number;
  /**
   * How many handlers of suspended workflows stay alive, so that they continue without a replay; default 1000, and 0
   * turns it off. They take no slot. At most `slots` of them are isolated.
   */
  maxKept?: number;
  /** The total size of their payloads, histories and buffered output; default 64 MiB. The oldest are dropped first. */
  maxKeptBytes?: number;
  /** Queues with their weights; default: those that its tasks are submitted to. */
  queues?: Readonly<Record<string, number>>;
  /**
   * The most slots that the tasks of a queue may occupy in this worker, such as `{ video: 2 }`. Each name must be one of
   * the worker's queues. Needs feature level 8. Default: every queue may use all slots.
   */
  queueSlots?: Readonly<Record<string, number>>;
  /** The worker's name; default: the host's with a random part. */
  id?: string;
  /**
   * The application's name. A schedule of `periodic` stops firing when its declaration leaves the code, and with `app`
   * also when its whole task does.
   */
  app?: string;
  labels?: Readonly<Record<string, string>>;
  /** What its tasks share: { gpu: 2, mem: "64GiB" }. */
  has?: Amounts;
  /** How long running tasks may go on after stop; default 30. */
  drainTimeout?: Time;
  /** How long the masters wait for a heartbeat before they requeue its tasks, 1 s to 10 minutes; default: theirs, 10. */
  ttl?: Duration;
  /** Wraps every handler. The first is the outermost. */
  middleware?: readonly Middleware[];
  /** Listeners of its events, as `on` adds them. */
  on?: Listeners;
  /** Ends when the queues have nothing left. */
  exitWhenDone?: boolean;
  /** Serves /livez and /readyz on HOST:PORT; ":8080" means all interfaces. Default: off. */
  healthAddr?: string;
  /** Shuts down with `HandlerStuck` once a handler has not returned this long after it was told to stop. Default: 0, off. */
  exitWhenStuck?: Duration;
  client?: Client;
  /** Where messages go; default: standard error. */
  log?: (text: string) => void;
}

const WEIGHTS = is.objectOf("queue names with their weights, such as { mail: 1 }", "number");
const LIMIT = is.rule("a whole number, 0 or more", (value) => Number.isInteger(value) && value >= 0);
const NAMES = is.listOf("an array of queue names", is.text);

const WORKER: is.Shape<WorkerOptions> = {
  slots: is.integer,
  maxKept: LIMIT,
  maxKeptBytes: LIMIT,
  queues: is.rule(`${NAMES.want}, or ${WEIGHTS.want}`, (value) => NAMES.accepts(value) || WEIGHTS.accepts(value)),
  queueSlots: is.rule(
    "queue names with 1 to 4096 slots each, such as { video: 2 }",
    (value) => is.isObject(value) && Object.values(value).every((count) => LIMIT.accepts(count) && count !== 0 && Number(count) <= 4096),
  ),
  id: is.text,
  app: is.text,
  labels: is.anyLabels,
  has: is.anyAmounts,
  drainTimeout: is.rule(is.duration.want, (value) => !Number.isNaN(parseSeconds(value))),
  ttl: is.duration,
  middleware: is.listOf("an array of functions", is.callable),
  on: is.objectOf("an object of functions", "function", "undefined"),
  exitWhenDone: is.boolean,
  healthAddr: is.text,
  exitWhenStuck: is.rule(`${is.duration.want}, not negative`, (value) => parseSeconds(value) >= 0),
  client: is.rule("a Client", (value) => typeof value?.forQueues === "function"),
  log: is.callable,
};

/** Takes tasks from the masters and runs their handlers, as one part of a program. */
export class Worker {
  /** Ends when the worker gets no more tasks; it throws if the masters refuse to give any, after an internal error, if `healthAddr` cannot be bound or a schedule is rejected, or with `HandlerStuck`. */
  readonly done: Promise<void>;
  readonly #tasks: Map<string, AnyTask>;
  readonly #links: Link[];
  readonly #of: Client;
  readonly #log: (text: string) => void;
  readonly #drainTimeout: number;
  readonly #slots: number;
  readonly #exitWhenStuck: number;
  readonly #healthServer: HealthServer | undefined;
  /** Set until the health address is bound, and the schedules have had their first try. No handler starts before that. */
  #binding: Promise<void> | undefined;
  #stuckError: HandlerStuck | undefined;
  #hasEnded = false;
  readonly #events: Emitter;
  readonly #isolates = new Isolates((text) => this.#log(text));
  readonly #starter = new Starter();
  readonly #snoozeLoops = new SnoozeLoops((text) => this.#log(text));
  readonly #runner: Runner;
  /** Every attempt starts in the constructor's async context. A connection may carry the context of an unrelated request. */
  readonly #context = new AsyncResource("TaskraftWorker");
  readonly #haste = new AbortController();
  readonly #stopping = new AbortController();
  #stopped: Promise<void> | undefined;
  /** The attempts whose handlers were still running at the end of the shutdown. */
  #outlasting: readonly Attempt[] = [];

  /** Begins to take tasks. */
  constructor(tasks: readonly AnyTask[], options?: WorkerOptions<Duration>);
  constructor(tasks: readonly AnyTask[], options?: WorkerOptions);
  constructor(tasks: readonly AnyTask[], options: WorkerOptions<Duration> = {}) {
    if (shared.isolate) {
      throw new TypeError("the module of an isolated task creates a Worker: define the task in a module of its own, or use work()");
    }
    this.#tasks = byKind(tasks);
    const { labels = {}, has } = is.converted(options, WORKER);
    const { slots = 16, drainTimeout = 30, exitWhenDone = false, middleware = [], on = {} } = options;
    const { maxKept = 1000, maxKeptBytes = 64 << 20, healthAddr, exitWhenStuck } = options;
    const ttl = options.ttl === undefined ? undefined : toSeconds(options.ttl);
    if (ttl !== undefined && !(ttl >= 1 && ttl <= 600)) {
      throw new RangeError(`ttl: got ${ttl}, want 1 to 600 seconds`);
    }
    is.requireOptions("Worker", { middleware, on, maxKept, maxKeptBytes, drainTimeout, healthAddr, exitWhenStuck }, WORKER);
    if (!Number.isInteger(slots) || slots < 1 || slots > 4096) {
      throw new RangeError(`slots: got ${is.show(slots)}, want ${typeof slots === "number" ? "" : "a number from "}1 to 4096`);
    }
    const queues = weights(options.queues ?? tasks.map((t) => t.options.queue ?? "default"));
    is.requireOptionsOrNull("Worker", options, WORKER);
    const queueSlots = new Map(Object.entries(options.queueSlots ?? {}));
    const unserved = queueSlots.keys().find((queue) => !Object.hasOwn(queues, queue));
    if (unserved !== undefined) {
      throw new TypeError(`Worker: queueSlots: the worker does not serve the queue "${unserved}": want ${Object.keys(queues).join(", ")}`);
    }
    this.#log = guardLog(options.log ?? logToStderr);
    this.#drainTimeout = parseSeconds(drainTimeout);
    this.#slots = slots;
    this.#exitWhenStuck = parseSeconds(exitWhenStuck) || 0;
    this.#events = new Emitter(this.#log);
    Object.entries(on).forEach(([name, listener]) => listener && this.#events.on(name as keyof WorkerEvents, listener));
    const limits = new KeptLimits(maxKept, maxKeptBytes, slots);
    this.#runner = new Runner(middleware, this.#events, this.#isolates, middleware.length > 0 ? limits : undefined);
    this.#of = options.client ?? client();
    const places = this.#of.forQueues(Object.keys(queues));
    if (places.length > 1 && (exitWhenDone || options.has)) {
      throw new TypeError(`${options.has ? "has" : "exitWhenDone"} is for a worker whose queues are in one cluster`);
    }
    if (healthAddr) {
      const checks = new Map([["/livez", () => this.#whyNotLive()], ["/readyz", () => this.#whyNotReady()]]);
      this.#healthServer = new HealthServer(healthAddr, checks, this.#log);
    }
    const first = places[0]?.[0];
    const isInline = first !== undefined && isInlineHost(first);
    const declarer = new Declarer(this.#of, options.app ?? "", (kind) => this.#tasks.has(kind), Object.keys(queues), this.#log);
    const declaring = isInline ? undefined : declarer.declareAtStart(this.#stopping.signal);
    if (this.#healthServer || declaring) {
      this.#binding = Promise.all([this.#healthServer?.listening, declaring]).then(() => (this.#binding = undefined));
    }
    const startFailed = new Promise<never>((_, reject) => {
      this.#binding?.catch(reject);
      declaring?.then(() => declarer.run(this.#stopping.signal)).catch(reject);
    });
    if (isInline) {
      const { signal } = this.#stopping;
      const worker = { queues: Object.keys(queues), tasks: this.#tasks, runner: new Runner(middleware, this.#events) };
      this.#links = [];
      this.#emitReady();
      const caughtUp = first.serve(worker, signal);
      this.done = Promise.race([startFailed, exitWhenDone ? caughtUp : new Promise<void>((resolve) => onAbort(signal, () => resolve()))]);
      void startFailed.catch(() => this.stop());
      return;
    }
    const room = new Slots(slots);
    const waitingSlots = new WaitingSlots(slots, (text) => this.#log(text));
    const onTick = (): void => {
      this.#checkStuck();
      waitingSlots.check(this.#running(), now());
    };
    const kindLimits = tasks.flatMap(({ kind, handling }) => toKindLimit(kind, handling) ?? []);
    let id = options.id;
    this.#links = places.map(([masters, some]) => {
      const hello = {
        queues: some.map((queue) => ({ queue, weight: queues[queue]!, slots: queueSlots.get(queue) })),
        kinds: [...this.#tasks.keys()].sort(),
        limits: kindLimits.length > 0 ? kindLimits : undefined,
        labels,
        has,
        steps: true as const,
        ttl: ttl === undefined ? undefined : duration(ttl),
      };
      const me = new Identity(masters, hello, this.#log, this.#events, id);
      me.checkQueue = (queue) => this.#of.checkFollowing(masters.cluster, queue);
      me.declarer = declarer;
      id = me.id;
      me.generated = !options.id;
      this.#log(`worker ${id} takes tasks of ${some.join(", ")}${masters.cluster && ` in cluster ${masters.cluster}`}`);
      const suspensions = new Suspensions(me, limits, {
        record: (request) => link.record(request),
        report: (attempt, report) => link.transfers.shrink(attempt, report)?.then((small) => this.#finish(link, attempt, small)) ?? this.#finish(link, attempt, report),
      });
      const linkOptions = { exitWhenDone, streams: places.length === 1, onTick };
      const link: Link = new Link(me, suspensions, room, (to, attempts) => this.#start(to, attempts), linkOptions);
      return link;
    });
    // It ends with the first cluster that gives no more tasks: who starts it should know why.
    const crashed = Promise.race(this.#links.map((link) => link.crashed)).then((e) => Promise.reject(e));
    this.done = Promise.race([...this.#links.map((link) => link.done), crashed, startFailed]).then(() => this.#stuckError && this.stop());
    this.done.catch((e: Error) => {
      this.#log(`worker ${this.id} gets no more tasks: ${e.message}`);
      this.#events.emit("error", e);
    });
    // A worker that cannot report would keep its tasks RUNNING, so it hands them back.
    crashed.catch(() => this.#stopInBackground(AbortSignal.abort()));
    startFailed.catch(() => this.#stopInBackground());
    this.#emitReady();
  }

  #emitReady(): void {
    this.known.then(
      () => this.#events.emit("ready"),
      () => undefined, // done rejects with the same error
    );
  }

  /** Adds a listener of an event. */
  on<Name extends keyof WorkerEvents>(name: Name, listener: Listener<Name>): this {
    this.#events.on(name, listener);
    return this;
  }

  /** Removes a listener. */
  off<Name extends keyof WorkerEvents>(name: Name, listener: Listener<Name>): this {
    this.#events.off(name, listener);
    return this;
  }

  /** The worker's name. A generated one changes if a clone of this process turns out to use it, too. */
  get id(): string {
    return this.#links[0]?.me.id ?? "inline";
  }

  /** Ends when the masters know the worker, and broadcasts reach it. Rejects if `healthAddr` cannot be bound, or a schedule is rejected. */
  get known(): Promise<void> {
    return Promise.all([this.#binding, ...this.#links.map((link) => link.heart.known)]).then(() => undefined);
  }

  /** Returns what /livez and /readyz report, for an application with an HTTP server of its own. It makes no request. */
  health(): Health {
    return { live: !this.#whyNotLive(), ready: !this.#whyNotReady(), slots: this.#slots, stuck: this.#stuckSlots() };
  }

  #stuckSlots(): number {
    return this.#links.reduce((sum, link) => sum + link.table.stuck().length, 0);
  }

  #whyNotLive(): string {
    if (this.#hasEnded && this.#stuckError) {
      return "stopped because a handler is stuck";
    }
    return this.#stuckSlots() >= this.#slots ? `all slots are stuck (${this.#slots})` : "";
  }

  #whyNotReady(): string {
    if (this.#stopping.signal.aborted) {
      return "shutting down";
    }
    return this.#links.map((link) => link.whyNotReady()).find(Boolean) ?? "";
  }

  #isStuckTooLong(attempt: Attempt): boolean {
    return this.#exitWhenStuck > 0 && isStuck(attempt, this.#exitWhenStuck);
  }

  /** Begins a graceful shutdown once a handler has been stuck for `exitWhenStuck`. */
  #checkStuck(): void {
    const attempt = this.#exitWhenStuck > 0 && this.#running().find((one) => this.#isStuckTooLong(one));
    if (!attempt) {
      return;
    }
    this.#links.forEach((link) => link.table.wake()); // a drain may be waiting for this handler
    if (!this.#stuckError) {
      this.#stuckError = new HandlerStuck(attempt.task, attempt.kind, this.#exitWhenStuck);
      this.#log(`error: worker ${this.id} shuts down: ${this.#stuckError.message}`);
      this.#stopInBackground();
    }
  }

  #stopInBackground(haste?: AbortSignal): void {
    this.stop(haste).catch((e: unknown) => {
      if (e !== this.#stuckError) {
        throw e;
      }
    });
  }

  /**
   * Takes no more tasks, lets handlers end, hands back the rest, and says goodbye. When haste fires,
   * handlers have to end now, also if an earlier call has begun the shutdown. Rejects with `HandlerStuck` if
   * `exitWhenStuck` has ended the worker.
   */
  stop(haste?: AbortSignal): Promise<void> {
    if (typeof haste === "string") {
      return this.stop(); // as a listener of a process signal, it gets the signal's name
    }
    if (haste && !is.abortSignal.accepts(haste)) {
      throw new TypeError(`stop(): got ${is.show(haste)}, want an AbortSignal, such as AbortSignal.abort() to stop handlers immediately`);
    }
    if (haste?.aborted) {
      this.#haste.abort();
    }
    const ignore = onAbort(haste, () => this.#haste.abort());
    return (this.#stopped ??= this.#stop(this.#haste.signal)).finally(ignore);
  }

  /** @internal Returns the tasks whose handlers have outlasted the shutdown, and are still running. */
  abandoned(): number[] {
    return this.#outlasting.filter((attempt) => attempt.running).map((attempt) => attempt.task);
  }

  /** @internal Writes a message to the worker's log. */
  writeLog(text: string): void {
    this.#log(text);
  }

  async #stop(haste: AbortSignal): Promise<void> {
    this.#stopping.abort();
    this.#events.emit("stopping");
    const running = this.#running().length;
    if (running > 0) {
      this.#log(`stopping: ${running} running, for ${this.#drainTimeout} s at most`);
    }
    await Promise.all(this.#links.map((link) => link.drain()));
    const ignored = (attempt: Attempt): boolean => attempt.abandoned || this.#isStuckTooLong(attempt);
    await Promise.all(this.#links.map((link) => link.table.idle(this.#drainTimeout, ignored, haste)));
    this.#running().forEach((attempt) => attempt.stop("draining"));
    await Promise.all(this.#links.map((link) => link.table.idle(STOP_GRACE, ignored)));
    this.#checkStuck(); // the waits above may have ended before the clock's next tick
    this.#outlasting = this.#running();
    await Promise.all(this.#links.map((link) => link.close()));
    await this.#isolates.close();
    const lingering = this.#outlasting.filter((attempt) => attempt.running && !attempt.abandoned).map((attempt) => attempt.task);
    if (lingering.length > 0) {
      this.#log(`the handlers of these tasks are still running, and keep them until they end or the process exits: ${lingering.join(", ")}`);
    }
    await this.#healthServer?.close();
    this.#hasEnded = true;
    this.#log(`worker ${this.id} has ended`);
    this.#events.emit("stopped");
    if (this.#stuckError) {
      throw this.#stuckError;
    }
  }

  #running(): Attempt[] {
    return this.#links.flatMap((link) => link.table.running());
  }

  #start(link: Link, attempts: Attempt[]): void {
    if (this.#binding) {
      const release = (): void => attempts.forEach((attempt) => link.table.finish(attempt, released(attempt)));
      this.#binding.then(() => this.#start(link, attempts), release);
      return;
    }
    this.#starter.start(attempts.map((attempt) => () => this.#run(link, attempt)));
  }

  #run(link: Link, attempt: Attempt): void {
    const task = this.#tasks.get(attempt.kind);
    if (attempt.stopReason || !link.table.runs(attempt) || (attempt.assignment.self_fence && link.clock.fenced())) {
      link.table.finish(attempt, released(attempt)); // it has waited for too long, or was given away too long ago
      return;
    }
    const downloading = link.transfers.fetch(attempt);
    if (downloading) {
      downloading.then((failure) => (failure ? this.#finishUnstarted(link, attempt, failure) : this.#run(link, attempt))).catch(link.crash);
      return;
    }
    if (!link.heart.claim(attempt)) {
      link.table.finish(attempt, released(attempt));
      return;
    }
    const resumed = link.suspensions.assigned(attempt);
    if (resumed) {
      link.table.replace(resumed);
    } else if (attempt.assignment.resumes) {
      link.table.finish(attempt, released(attempt)); // the next assignment has the whole history
    } else if (task) {
      const running = this.#context.runInAsyncScope(() => this.#runner.run(task, attempt, link.me.id, link.transfers));
      running.then((report) => report && this.#finish(link, attempt, report)).catch(link.crash);
    } else {
      const why = `worker ${this.id} has no handler for kind "${attempt.kind}"`;
      this.#finish(link, attempt, released(attempt, "CANNOT_RUN", why));
    }
  }

  /** Finishes an attempt whose large values could not be downloaded. The runner, which emits other failures, has not seen it. */
  #finishUnstarted(link: Link, attempt: Attempt, report: Report): void {
    if (report.to === "failures" && !report.body.snooze) {
      this.#events.failed(attempt, new Error(report.body.error), report.body.permanent === true);
    }
    this.#finish(link, attempt, report);
  }

  #finish(link: Link, attempt: Attempt, report: Report): void {
    const { park, suspend } = report.body;
    const foreign = (park || suspend) && link.me.checkChildren(suspend?.start ?? [park]);
    if (foreign) {
      attempt.kept?.drop();
      report = failed(attempt, foreign, { permanent: true });
      this.#events.failed(attempt, new Error(foreign), true);
    }
    this.#snoozeLoops.note(attempt, report);
    if (report.to === "completions") {
      link.intake.well();
    } else if (report.body.reason === "UNWELL") {
      this.#links.forEach((one) => one.unwell()); // they are on the same machine
    } else if (report.body.error) {
      const [first, ...more]: string[] = report.body.error.split("\n");
      const causes = more.filter((line) => /^(Caused by:|  \[\d)/.test(line)).map((line) => `; ${line.trim()}`);
      this.#log(`task ${attempt.task}, attempt ${attempt.number}: ${first}${causes.join("")}`);
    }
    link.suspensions.finished(attempt);
    link.uploader(attempt).finish(attempt, report);
  }
}

hintAtMethods(Worker, {
  close: "stop()",
  waitUntilReady: "await worker.known",
  pause: "stop(), or client().queues.pause(name) for all workers",
  resume: "a new Worker, or client().queues.resume(name)",
});

/** JavaScript may give a list of names. The type cannot allow that: released programs may read the option. */
function weights(queues: Readonly<Record<string, number>> | readonly string[]): Readonly<Record<string, number>> {
  if (typeof queues !== "object") {
    throw new TypeError(`queues: got ${is.show(queues)}, want ${WORKER.queues.want}`);
  }
  return Array.isArray(queues) ? Object.fromEntries(queues.map((name) => [name, 1])) : (queues as Record<string, number>);
}

function byKind(tasks: readonly AnyTask[]): Map<string, AnyTask> {
  if (!Array.isArray(tasks) || tasks.some((task) => typeof task?.kind !== "string")) {
    throw new TypeError("want an array of tasks, as task(kind, options, handler) returns them");
  }
  if (tasks.length === 0) {
    throw new TypeError("there is no task to handle");
  }
  const found = new Map<string, AnyTask>();
  for (const task of tasks) {
    if (found.has(task.kind)) {
      throw new TypeError(`kind "${task.kind}" has two handlers`);
    }
    if (typeof task.handler !== "function") {
      throw new TypeError(`task("${task.kind}") has no handler: want task(kind, options, handler)`);
    }
    found.set(task.kind, task);
  }
  return found;
}
