/**
 * Decides what happens to a handler while its task is suspended. docs/sdks/http-workflows.md describes the protocol.
 *
 * A kept handler stays in memory, and resumes with the task's next attempt. A dropped handler is abandoned, and the
 * next attempt replays it from the start. The I/O of a dropped handler continues, so the worker does not need to guess
 * whether the handler had any. If a dropped handler asks for another step or wait (a late request), it was cut off in
 * the middle of its work. The task then gets a second run, in which the handler gets more time. A handler that makes no
 * late request in time has settled.
 *
 * Every handler is kept until it has settled, if the limits allow it.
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

/** @internal The channel through which suspensions are sent to the masters. */
export interface SuspensionSender {
  /** Sends a request to the masters and returns their response, like `Host.record`. */
  record(request: Json): Promise<string>;
  report(attempt: Attempt, report: Report): void;
}

/**
 * A suspension whose handler may still be working outside steps. It must not refer to the handler, which would keep the
 * handler in memory.
 */
interface Unsettled {
  fence: string;
  secondRun: boolean;
  isolate: Attempt["isolate"];
}

/** @internal Tracks the suspended tasks of a worker in one cluster. */
export class Suspensions {
  readonly #kept = new Map<number, KeptHandler>();
  readonly #unsettled = new ExpiringNotes<Unsettled>((task, note) => this.#settle(task, note));
  /**
   * For each task, the seconds from its abandoned handler's wait until the handler asked for another step or wait. The
   * task's next run gets more time accordingly. The worker stores these delays itself, because the masters ignore such
   * a late request if one of the task's waits has already ended.
   */
  readonly #delays = new ExpiringNotes<number>();
  /** The tasks whose replay is postponed until it can hold a slot during its I/O, each with its fence. */
  readonly #postponed = new ExpiringNotes<string>();
  /**
   * The seconds that the I/O is expected to take, for each attempt that replays a handler to give its I/O more time.
   */
  readonly #secondRuns = new WeakMap<Attempt, number>();
  /** The time at which each run of a handler first waited. */
  readonly #firstWaits = new WeakMap<Attempt, number>();
  /**
   * The suspended handlers that have used up part of their time in memory during earlier waits. Each is discarded when
   * its entry expires, even if it may still be working.
   */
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

  /**
   * Reports whether an attempt is a second run: a replay that gets more time, because the task's previous handler was
   * abandoned while it was still working.
   */
  isSecondRun(attempt: Attempt): boolean {
    return attempt.assignment.second_run === true || this.#delays.get(attempt.task) !== undefined;
  }

  /**
   * Decides what happens to a handler that waits. It stays in memory without a slot, is abandoned and replayed later,
   * or holds its slot during the wait.
   */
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

  /**
   * Handles an abandoned handler that has asked for another step or wait. The handler was evidently still working, so
   * the masters are asked to run its task again.
   */
  late({ task, fence, delay }: LateRequest): void {
    this.#rememberDelay(task, delay);
    if (this.#unsettled.get(task)?.fence === fence) {
      this.#unsettled.delete(task);
    }
    if (this.#postponed.get(task) === undefined) {
      this.#replay(task, fence);
    }
  }

  /**
   * Ends the suspension of a task that has been assigned again. If the task's handler is still in memory and resumes,
   * the method returns that handler's attempt.
   */
  assigned(attempt: Attempt): Attempt | undefined {
    const { task, assignment } = attempt;
    if (attempt.number === 1 && !this.#kept.has(task)) {
      return undefined; // the fast path, for most tasks without waits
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

  /** Records that an attempt has freed its slot, which may let a replay start that is waiting for a slot. */
  finished(attempt: Attempt): void {
    const held = this.limits.slotHolders.delete(attempt);
    if (held) {
      this.#replayPostponed(1);
    }
  }

  /** Abandons all suspended handlers that are in memory, and lets no further handler stay there. */
  drain(): void {
    this.#draining = true;
    this.#kept.forEach((handler) => handler.drop());
  }

  /**
   * Sends the remaining reports, for at most `patience` seconds. If a handler may still have been working, a timer on
   * the masters replays its task later.
   */
  async close(patience: number): Promise<void> {
    clearInterval(this.#checker);
    this.#replayPostponed(Infinity);
    for (const task of this.#unsettled.tasks()) {
      const { fence, secondRun } = this.#unsettled.get(task)!;
      if (secondRun) {
        // The masters would wait a long time before they replay this task by themselves, so the replay is requested
        // now.
        this.#replay(task, fence);
      }
    }
    this.#unsettled.clear();
    this.#delays.clear();
    await this.#reports.close(patience);
  }

  /**
   * Stores how long an abandoned handler kept working, so that the task's next run gets enough time. The entry has to
   * last even if that run is postponed.
   */
  #rememberDelay(task: number, delay: number): void {
    this.#delays.set(task, Math.max(delay, this.#delays.get(task) ?? 0), TIMES.secondRun + TIMES.backlog);
  }

  /**
   * Returns the seconds that the handler's I/O is expected to take. The result is undefined unless the attempt is a
   * replay of a handler that was abandoned during its I/O.
   */
  #expectedIoTime(attempt: Attempt): number | undefined {
    if (this.isSecondRun(attempt)) {
      const delay = this.#delays.get(attempt.task) ?? 0;
      // The margin allows for I/O that takes longer than last time.
      this.#secondRuns.set(attempt, 1.25 * delay + 0.05);
    }
    return this.#secondRuns.get(attempt);
  }

  /**
   * Returns the seconds for which a suspended handler may still stay in memory, unless the masters advise a longer
   * time. The time counts from the handler's first wait. Otherwise a loop of short waits would keep the handler
   * forever, and the code before the loop would never run again.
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
        handler.drop(); // a listener of "suspended" has stopped the worker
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
      // The handler's thread or process has exited, which may have cut off its I/O.
      this.late({ task, fence, delay: 0 });
      return;
    }
    this.#reports.add(task, fence, { settled: true });
    // The handler has requested nothing more within its time, so its work outside steps is presumed to be over. It is
    // discarded, because data that it has fetched outside steps, such as a token, may expire during a longer wait.
    this.#kept.get(task)?.drop();
  }

  /** Discards the suspended handler of a task that has finished, and aborts the handler's I/O. */
  #cancel(task: number): void {
    const handler = this.#kept.get(task);
    this.#forget(task);
    // The stop follows the drop, so that the handler cannot start anything in reaction to the stop.
    setImmediate(() => handler?.attempt.stop("cancelled"));
  }

  /** Discards the state of a suspension that has ended, and drops its handler without a report to the masters. */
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
    // The replays that were last requested may have gone to other workers, so their slots here are still free.
    this.#replayPostponed(this.limits.freeHolds);
  }

  /** Asks the masters to run a task again, because its handler was abandoned while it was still working. */
  #replay(task: number, fence: string): void {
    this.#reports.add(task, fence, { cut_off: true, resume: true });
  }

  /** Asks the masters to wake a task whose handler waits in memory. Returns true if an assignment will follow. */
  async #resume(task: number, fence: string): Promise<boolean> {
    const answer = await this.sender.record({ ask: "waits", task, fence, resume: true });
    return JSON.parse(answer).outcome === "STEP_RECORDED";
  }
}

/**
 * Returns the fields that describe a handler in a suspension. If the handler requests nothing more for `time` seconds,
 * the worker reports that it has settled. The masters replay the task if that report is still missing after a further
 * grace period.
 */
function handlerFields(time: number, handler: Json): Json {
  return { handler: { ...handler, replay_after: duration(time + TIMES.grace) } };
}
