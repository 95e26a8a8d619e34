/**
 * The worker's side of the suspension rule. docs/sdks/http-workflows.md has the protocol.
 *
 * Every handler is kept until it has settled, if the limits allow it. The I/O of a dropped handler continues, so the worker
 * need not guess whether it had any: a late request causes a second run, and a handler that makes none settles.
 */

import { clearInterval, setImmediate, setInterval } from "node:timers";

import { duration, seconds } from "../core/durations.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { LateRequest, SuspendAnswer, SuspendRequest } from "../workflow/protocols.js";
import { TIMES } from "../workflow/times.js";
import { ExpiringNotes } from "./expiring.js";
import { HandlerReports } from "./handler-reports.js";
import type { Identity } from "./identity.js";
import { KeptHandler } from "./kept.js";
import type { Claim, KeptLimits } from "./kept-limits.js";
import { parked, type Report } from "./report.js";

/** @internal How suspensions reach the masters. */
export interface SuspensionSender {
  /** As Host.record. */
  record(request: Json): Promise<string>;
  report(attempt: Attempt, report: Report): void;
}

/** A suspension whose handler may still work outside steps. It must not refer to the handler. */
interface Unsettled {
  fence: string;
  secondRun: boolean;
  isolate: Attempt["isolate"];
}

/** @internal The suspended tasks of a worker in one cluster. */
export class Suspensions {
  readonly #kept = new Map<number, KeptHandler>();
  readonly #unsettled = new ExpiringNotes<Unsettled>((task, note) => this.#settle(task, note));
  /** The delays of late requests. The masters ignore such a request if a wait has ended before it. */
  readonly #delays = new ExpiringNotes<number>();
  /** The fences of second runs that wait for their turn to hold a slot. */
  readonly #postponed = new ExpiringNotes<string>();
  /** The seconds that the I/O of each second run is expected to take. */
  readonly #secondRuns = new WeakMap<Attempt, number>();
  /** When each run of a handler first waited. */
  readonly #firstWaits = new WeakMap<Attempt, number>();
  /** The kept handlers that have used a part of their time in earlier waits, and so are dropped before they settle. */
  readonly #earlyDrops = new ExpiringNotes<KeptHandler>((_task, handler) => handler.drop());
  readonly #reports: HandlerReports;
  readonly #checker = setInterval(() => this.#check(), 1000 * TIMES.check).unref();
  #draining = false;

  constructor(
    readonly me: Identity,
    readonly limits: KeptLimits,
    readonly sender: SuspensionSender,
  ) {
    this.#reports = new HandlerReports(me, (task) => this.#cancel(task));
  }

  /** Reports whether the task's last handler is known to have been cut off. */
  isSecondRun(attempt: Attempt): boolean {
    return attempt.assignment.second_run === true || this.#delays.get(attempt.task) !== undefined;
  }

  /** Keeps a waiting handler, drops it, or lets it hold its slot. */
  suspend(attempt: Attempt, request: SuspendRequest): SuspendAnswer | Promise<SuspendAnswer> {
    const { task, assignment, isolate } = attempt;
    const ioTime = this.#expectedIoTime(attempt);
    const secondRun = ioTime !== undefined;
    const advice = seconds(assignment.keep) || 0;
    const claim = { bytes: request.bytes, isolated: isolate !== undefined, yieldsAt: now() + Math.max(advice, ioTime ?? 0) };
    const keepFor = Math.max(advice, this.#timeLeft(attempt, secondRun));
    const mayStay = request.mayStay && keepFor > 0 && !attempt.stopReason && !attempt.finished && !this.#draining;
    const kept = mayStay && !assignment.no_keep && this.limits.admits(claim, secondRun);
    if (secondRun && mayStay && !kept) {
      return this.#holdSlot(attempt, ioTime);
    }
    this.#delays.delete(task);
    const time = secondRun && kept ? TIMES.secondRun : Math.max(TIMES.firstRun, advice);
    const fields = handlerFields(time, { kept });
    if (!attempt.finished) {
      this.#unsettled.set(task, { fence: assignment.fence, secondRun, isolate }, time);
    }
    if (!kept) {
      return { dropped: fields };
    }
    const answer = this.#keep(attempt, { ...request.changes, ...fields }, claim, secondRun);
    const handler = this.#kept.get(task);
    if (handler && keepFor < time) {
      this.#earlyDrops.set(task, handler, keepFor);
    }
    return answer;
  }

  /** Causes the second run of a task whose dropped handler has asked for more. */
  late({ task, fence, delay }: LateRequest): void {
    this.#rememberDelay(task, delay);
    if (this.#unsettled.get(task)?.fence === fence) {
      this.#unsettled.delete(task);
    }
    if (this.#postponed.get(task) === undefined) {
      this.#replay(task, fence);
    }
  }

  /** Ends the suspension of an assigned task. It returns the attempt of a resumed handler. */
  assigned(attempt: Attempt): Attempt | undefined {
    const { task, assignment } = attempt;
    if (attempt.number === 1 && !this.#kept.has(task)) {
      return undefined; // as for most plain tasks
    }
    const handler = this.#kept.get(task);
    const resumes = handler !== undefined && handler.attempt.assignment.fence === assignment.resumes && !handler.attempt.stopReason;
    if (!resumes) {
      this.#forget(task);
      return undefined;
    }
    this.#unsettled.delete(task);
    handler.resume(assignment);
    this.me.events.emit("started", { attempt: handler.attempt });
    return handler.attempt;
  }

  /** Notes that an attempt has freed its slot. */
  finished(attempt: Attempt): void {
    const held = this.limits.slotHolders.delete(attempt);
    if (held) {
      this.#replayPostponed(1);
    }
  }

  /** Drops all handlers, and keeps no more. */
  drain(): void {
    this.#draining = true;
    this.#kept.forEach((handler) => handler.drop());
  }

  /** Sends the last reports. The masters' timers replay the handlers that have not settled. */
  async close(patience: number): Promise<void> {
    clearInterval(this.#checker);
    this.#replayPostponed(Infinity);
    for (const task of this.#unsettled.tasks()) {
      const { fence, secondRun } = this.#unsettled.get(task)!;
      if (secondRun) {
        this.#replay(task, fence); // its timer is long
      }
    }
    this.#unsettled.clear();
    this.#delays.clear();
    await this.#reports.close(patience);
  }

  /** The note has to outlast a postponement. Without it, the next run would get too little time again. */
  #rememberDelay(task: number, delay: number): void {
    this.#delays.set(task, Math.max(delay, this.#delays.get(task) ?? 0), TIMES.secondRun + TIMES.backlog);
  }

  /** Returns undefined unless the handler is in a second run. */
  #expectedIoTime(attempt: Attempt): number | undefined {
    if (this.isSecondRun(attempt)) {
      const delay = this.#delays.get(attempt.task) ?? 0;
      this.#secondRuns.set(attempt, 1.25 * delay + 0.05); // I/O varies
    }
    return this.#secondRuns.get(attempt);
  }

  /**
   * Returns the seconds for which a handler may still be kept without the masters' advice. They count from its first wait,
   * because a loop of short waits would otherwise never run the code before it again.
   */
  #timeLeft(attempt: Attempt, secondRun: boolean): number {
    const time = now();
    const firstWait = this.#firstWaits.get(attempt) ?? time;
    this.#firstWaits.set(attempt, firstWait);
    return (secondRun ? TIMES.secondRun : TIMES.firstRun) - (time - firstWait);
  }

  #keep(attempt: Attempt, suspend: Json, claim: Claim, secondRun: boolean): Promise<SuspendAnswer> {
    const { task, assignment } = attempt;
    this.#kept.get(task)?.drop();
    this.me.events.emit("suspended", { attempt, seconds: now() - attempt.began });
    return new Promise((resolve) => {
      const handler: KeptHandler = new KeptHandler(attempt, {
        wake: () => this.#resume(task, assignment.fence),
        buffered: (bytes) => this.limits.grow(handler, bytes),
        ended: (answer) => {
          const needed = this.#kept.delete(task);
          this.#earlyDrops.delete(task);
          this.limits.remove(handler);
          if (needed && answer.dropped) {
            this.#reports.add(task, assignment.fence, { dropped: true });
          }
          resolve({ ...answer, outOfTime: secondRun && attempt.finished });
        },
      });
      attempt.kept = handler;
      this.#kept.set(task, handler);
      this.limits.add(handler, claim, secondRun);
      this.sender.report(attempt, parked(attempt, { suspend }));
      if (this.#draining) {
        handler.drop(); // a listener has stopped the worker
      }
    });
  }

  #holdSlot(attempt: Attempt, ioTime: number): SuspendAnswer {
    if (this.limits.freeHolds > 0) {
      this.limits.slotHolders.add(attempt);
      return { hold: ioTime };
    }
    this.#rememberDelay(attempt.task, 0);
    this.#postponed.set(attempt.task, attempt.assignment.fence, TIMES.secondRun + TIMES.grace);
    return { dropped: handlerFields(TIMES.secondRun, { cut_off: true }) };
  }

  #replayPostponed(count: number): void {
    for (const task of this.#postponed.tasks()) {
      if (count <= 0) {
        break;
      }
      count--;
      this.#replay(task, this.#postponed.get(task)!);
      this.#postponed.delete(task);
    }
  }

  #settle(task: number, { fence, secondRun, isolate }: Unsettled): void {
    if (isolate?.usable === false && !secondRun) {
      this.late({ task, fence, delay: 0 }); // the handler's I/O has ended with its thread or process
      return;
    }
    this.#reports.add(task, fence, { settled: true });
    this.#kept.get(task)?.drop(); // what it has fetched outside steps, such as a token, may expire during a longer wait
  }

  /** Drops the handler of a task that has finished, and aborts its I/O. */
  #cancel(task: number): void {
    const handler = this.#kept.get(task);
    this.#forget(task);
    setImmediate(() => handler?.attempt.stop("cancelled")); // after the drop, so that it can start nothing
  }

  /** Drops everything of a suspension that is over, without a report. */
  #forget(task: number): void {
    const handler = this.#kept.get(task);
    this.#kept.delete(task);
    this.#unsettled.delete(task);
    this.#postponed.delete(task);
    handler?.drop();
  }

  #check(): void {
    if (this.#kept.size > 0) {
      this.#reports.check(this.#kept.keys());
    }
    this.#replayPostponed(this.limits.freeHolds); // the last ones may have gone to other workers
  }

  /** Wakes a task whose handler was dropped. */
  #replay(task: number, fence: string): void {
    this.#reports.add(task, fence, { cut_off: true, resume: true });
  }

  /** Wakes a task, and reports whether an assignment will follow. */
  async #resume(task: number, fence: string): Promise<boolean> {
    const answer = await this.sender.record({ ask: "waits", task, fence, resume: true });
    return JSON.parse(answer).outcome === "STEP_RECORDED";
  }
}

/** Returns the fields of a suspension that gives its handler so many seconds. */
function handlerFields(time: number, handler: Json): Json {
  return { handler: { ...handler, replay_after: duration(time + TIMES.grace) } };
}
