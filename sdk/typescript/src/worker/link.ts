/** What a worker has for each cluster. */

import { describe } from "../core/describe.js";
import { Refused, TaskraftError } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Attempt, Host } from "../handler/attempt.js";
import type { OutputBuffer } from "../handler/output-buffer.js";
import { isTooOld } from "../transport/version-check.js";
import { isCompensatingRun, mayHaveRetryGaps } from "../workflow/history.js";
import type { LateRequest, SuspendAnswer, SuspendRequest } from "../workflow/protocols.js";
import { Transfers } from "./blob-transfers.js";
import { Clock } from "./clock.js";
import { Heart } from "./heart.js";
import { GONE, type Identity } from "./identity.js";
import { Intake } from "./intake.js";
import { linger } from "./lingering.js";
import { Uploader } from "./output-uploader.js";
import { Poller } from "./poller.js";
import { Recorder } from "./recorder.js";
import { Reporter } from "./reporter.js";
import type { Slots } from "./slots.js";
import { Stream } from "./stream.js";
import { killSubprocesses } from "./subprocesses.js";
import type { Suspensions } from "./suspensions.js";
import { Table } from "./table.js";

const SETTLE = 5; // seconds for the masters to confirm the last reports

/** How a link gets its tasks. */
export interface LinkOptions {
  exitWhenDone: boolean;
  /** false: it polls, as it must if it shares its slots with other clusters. */
  streams: boolean;
  /** Called at each tick of the clock. */
  onTick: () => void;
}

/** A worker's session in one cluster, and what speaks to its masters. Links share the slots. */
export class Link implements Host {
  readonly slots: number;
  readonly table: Table;
  readonly heart: Heart;
  readonly clock: Clock;
  readonly intake: Intake;
  readonly transfers: Transfers;
  /** Ends when the cluster gives no more tasks. */
  readonly done: Promise<void>;
  /** Resolves with the first error that has ended a loop of the worker. */
  readonly crashed: Promise<Error>;
  /** Resolves `crashed`. */
  crash: (cause: unknown) => void = () => undefined;
  readonly #stream: Stream | undefined;
  readonly #poller: Poller;
  readonly #recorder: Recorder;
  readonly #reporter: Reporter;
  readonly #uploaders: [ordinary: Uploader, complete: Uploader];
  readonly #changedKinds = new Set<string>(); // workflows whose code no longer asks for a recorded step
  #source: "stream" | "poll" | "none" = "stream"; // where tasks come from

  constructor(
    readonly me: Identity,
    readonly suspensions: Suspensions,
    slots: Slots,
    start: (link: Link, attempts: Attempt[]) => void,
    { exitWhenDone, streams, onTick }: LinkOptions,
  ) {
    this.slots = slots.count;
    const table = (this.table = new Table(slots));
    this.#recorder = new Recorder(me);
    const { requests } = this.#recorder;
    const heart = (this.heart = new Heart(me, table));
    const intake = (this.intake = new Intake(me, table, heart, this, (attempts) => start(this, attempts)));
    this.clock = new Clock(table, heart, () => {
      this.#stream?.update();
      this.#stream?.reattachIfOutdated();
      onTick();
    });
    this.#stream = streams ? new Stream(me, table, heart, intake, requests, exitWhenDone) : undefined;
    this.#poller = new Poller(me, table, heart, intake, requests, exitWhenDone);
    this.transfers = new Transfers(me, table, this.#recorder);
    this.#reporter = new Reporter(me, table, heart, this.#stream);
    this.#uploaders = [new Uploader(me, table, false), new Uploader(me, table, true)];
    this.crashed = new Promise((resolve) => {
      this.crash = (cause) => resolve(new TaskraftError(`an internal error has stopped the worker: ${describe(cause)}`, { cause }));
    });
    for (const loop of [...this.#uploaders, heart, this.#reporter, this.#recorder]) {
      loop.run().catch(this.crash);
    }
    this.done = this.#run();
  }

  get cluster(): string {
    return this.me.masters.cluster;
  }

  get level(): number {
    return this.me.level;
  }

  record(step: Json): Promise<string> {
    return this.transfers.record(step);
  }

  suspend(attempt: Attempt, request: SuspendRequest): SuspendAnswer | Promise<SuspendAnswer> {
    return this.suspensions.suspend(attempt, request);
  }

  late(request: LateRequest): void {
    this.suspensions.late(request);
  }

  watchesIo(attempt: Attempt): boolean {
    const { kind, assignment } = attempt;
    const expectsGaps = (assignment.steps?.length > 0 && this.#changedKinds.has(kind)) || mayHaveRetryGaps(assignment) || isCompensatingRun(assignment);
    return expectsGaps || this.suspensions.isSecondRun(attempt);
  }

  watchKind(kind: string): void {
    this.#changedKinds.add(kind);
  }

  log(text: string): void {
    this.me.log(text);
  }

  stepFailed(attempt: Attempt, step: string, error: unknown): void {
    this.log(`task ${attempt.task}, step "${step}": ${describe(error)}`);
    this.me.events.emit("stepFailed", { attempt, step, error });
  }

  openOutput(attempt: Attempt): OutputBuffer {
    return this.uploader(attempt).open(attempt);
  }

  /** Returns the sender of an attempt's output. */
  uploader({ assignment }: Attempt): Uploader {
    return this.#uploaders[assignment.complete_output ? 1 : 0];
  }

  /** Takes no tasks for a while. */
  unwell(): void {
    this.intake.unwell();
    this.#stream?.update();
  }

  async #run(): Promise<void> {
    try {
      if (!(await this.#stream?.done)) {
        this.#source = "poll";
        await this.#poller.run();
      }
    } finally {
      this.#source = "none";
    }
  }

  /** Returns why the worker cannot get tasks from this cluster, or "". */
  whyNotReady(): string {
    if (this.#source === "none") {
      return "takes no more tasks";
    }
    const connected = this.#source === "poll" || this.#stream?.attached;
    return connected && this.heart.answered ? "" : "not attached to a leader";
  }

  /** Takes no more tasks. */
  async drain(): Promise<void> {
    this.suspensions.drain();
    this.#stream?.drain();
    this.#poller.close();
    await this.done.catch(() => undefined);
    await this.#poller.handBack();
  }

  /** Hands back what still runs, waits for the masters to confirm the last reports, and says goodbye, unless a handler lingers. */
  async close(): Promise<void> {
    const { keeper } = this.heart;
    const lingers = (attempt: Attempt): boolean => keeper.runs && attempt.running !== undefined && !attempt.abandoned;
    this.#uploaders.forEach((uploader) => uploader.close());
    killSubprocesses((attempt) => attempt.host === this && !lingers(attempt));
    for (const { task, kind } of this.table.releaseAll(lingers)) {
      this.me.log(`the handler of task ${task}, kind ${kind}, did not end: the task is handed back`);
    }
    const [confirmed] = await Promise.all([this.table.quiet(SETTLE), this.suspensions.close(SETTLE)]);
    if (!confirmed) {
      this.me.log("no master has confirmed the last reports");
    }
    this.#reporter.close();
    this.#recorder.close();
    this.transfers.close();
    this.clock.close();
    this.heart.close();
    const goodbye = this.table.held().length === 0 || (!confirmed && this.table.running().length === 0);
    if (!goodbye) {
      linger(this.me, this.table, keeper, this.clock.watchdog, this.#stream);
      return;
    }
    this.clock.watchdog.close();
    keeper.close();
    await this.#stream?.close(true);
    try {
      await this.me.ask("report", { goodbye: true }, { patience: 2, answerTime: 2 });
    } catch (e) {
      if (!(e instanceof Refused && GONE.has(e.reason)) && !isTooOld(e)) {
        this.me.log(`no master took the goodbye: ${(e as Error).message}`);
      }
    }
  }
}
