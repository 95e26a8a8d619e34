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
   * For each task, the seconds from its handler's wait to the handler's late request. The worker stores these delays,
   * because the masters ignore a late request if a wait has ended before the request.
   */
  readonly #delays = new ExpiringNotes<number>();
  /** The fences of the second runs that are postponed until they can hold a slot, by task. */
  readonly #postponed = new ExpiringNotes<string>();
  /** The seconds that the I/O of each second run is expected to take. */
  readonly #secondRuns = new WeakMap<Attempt, number>();
  /** The time at which each run of a handler first waited. */
  readonly #firstWaits = new WeakMap<Attempt, number>();
  /**
   * The kept handlers that have used part of their time in earlier waits, and are therefore dropped before they settle.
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

  /** Reports whether an attempt is a second run, because the task's previous handler is known to have been cut off. */
  isSecondRun(attempt: Attempt): boolean {
    return attempt.assignment.second_run === true || this.#delays.get(attempt.task) !== undefined;
  }

  /** Decides whether a waiting handler is kept, is dropped, or holds its slot while it waits. */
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

  /** Handles a late request of a dropped handler, by asking the masters for a second run of its task. */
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
   * Ends the suspension of a task that has been assigned again. If a kept handler is resumed, it returns that handler's
   * attempt.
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

  /** Records that an attempt has freed its slot, which may let a postponed second run start. */
  finished(attempt: Attempt): void {
    const held = this.limits.slotHolders.delete(attempt);
    if (held) {
      this.#replayPostponed(1);
    }
  }

  /** Drops all kept handlers, and prevents further handlers from being kept. */
  drain(): void {
    this.#draining = true;
    this.#kept.forEach((handler) => handler.drop());
  }

  /**
   * Sends the remaining reports, for at most `patience` seconds. The masters' timers replay the handlers that have not
   * settled.
   */
  async close(patience: number): Promise<void> {
    clearInterval(this.#checker);
    this.#replayPostponed(Infinity);
    for (const task of this.#unsettled.tasks()) {
      const { fence, secondRun } = this.#unsettled.get(task)!;
      if (secondRun) {
        // The masters' timer for a second run is long, so the replay is requested now.
        this.#replay(task, fence);
      }
    }
    this.#unsettled.clear();
    this.#delays.clear();
    await this.#reports.close(patience);
  }

  /**
   * Stores the delay of a late request. The entry has to outlast a postponement, or else the next run would again get
   * too little time.
   */
  #rememberDelay(task: number, delay: number): void {
    this.#delays.set(task, Math.max(delay, this.#delays.get(task) ?? 0), TIMES.secondRun + TIMES.backlog);
  }

  /**
   * Returns the seconds that the handler's I/O is expected to take, or undefined if the attempt is not a second run.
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
   * Returns the seconds for which a handler may still be kept, unless the masters advise a longer time. The time counts
   * from the handler's first wait. Otherwise a loop of short waits would keep the handler forever, and the code before
   * the loop would never run again.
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
    // A settled handler is dropped, because data that it has fetched outside steps, such as a token, may expire during
    // a longer wait.
    this.#kept.get(task)?.drop();
  }

  /** Drops the kept handler of a task that has finished, and aborts the handler's I/O. */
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
    // The second runs that were last requested may have gone to other workers, so their slots here are still free.
    this.#replayPostponed(this.limits.freeHolds);
  }

  /** Asks the masters to run a task again, because its dropped handler was cut off. */
  #replay(task: number, fence: string): void {
    this.#reports.add(task, fence, { cut_off: true, resume: true });
  }

  /** Asks the masters to wake a task for its kept handler. Returns true if an assignment will follow. */
  async #resume(task: number, fence: string): Promise<boolean> {
    const answer = await this.sender.record({ ask: "waits", task, fence, resume: true });
    return JSON.parse(answer).outcome === "STEP_RECORDED";
  }
}

/**
 * Returns the fields that describe a handler in a suspension. The masters replay the task if the handler has not
 * settled within `time` seconds plus a grace period.
 */
function handlerFields(time: number, handler: Json): Json {
  return { handler: { ...handler, replay_after: duration(time + TIMES.grace) } };
}
