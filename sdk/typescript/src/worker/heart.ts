/** Telling the masters what is held, and learning what has to stop. */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import type { Live } from "../handler/live.js";
import { seconds } from "../tasks/call.js";
import { Bell } from "./bell.js";
import type { Identity } from "./identity.js";
import { RunningSteps } from "./running-steps.js";
import { MAX_FENCES } from "./shared-state.js";
import { Keeper } from "./standby.js";
import { MAX_BYTES, type Table } from "./table.js";

const FIRST = 0.02; // seconds until the first one, by when a poll has told the masters of the worker
const HUNG = 6; // TTLs for which the event loop may be blocked, unless the timeout of a task allows more

/**
 * Sends a heartbeat each third of the time that masters wait for a silent worker.
 *
 * It does so from the start, also while nothing runs: masters wait for a worker that never sent one as
 * long as its tasks may take. While the event loop is blocked, the keeper stands in.
 */
export class Heart {
  /** Ends the waiting for the first heartbeat that is answered. */
  readonly known: Promise<void>;
  /** Whether a leader has accepted the last heartbeat, or an attach since then. */
  answered = false;
  #setKnown: () => void = () => undefined;
  readonly keeper: Keeper;
  readonly #closed = new AbortController();
  readonly #wake = new Bell();
  readonly #runningSteps = new RunningSteps();
  #last: Promise<unknown> = Promise.resolve(); // one heartbeat at a time
  #fenceCount = 0; // in the keeper's memory
  #compactAt = 0; // the count at which the fences of finished attempts are removed
  #term = "";
  #sessionless = 0; // since when it has attempts but no session
  #refusal = ""; // that was logged

  constructor(
    readonly me: Identity,
    readonly table: Table,
  ) {
    this.known = new Promise((resolve) => (this.#setKnown = resolve));
    this.keeper = new Keeper(me);
    this.keeper.vitals.contact = now();
    this.keeper.vitals.tick = now();
    this.cover([]);
  }

  /** When the last heartbeat was sent that was answered: the masters have kept the tasks since then. */
  get contact(): number {
    return this.keeper.vitals.contact;
  }

  /** Notes that a stream, whose attach was sent at that time, has the session. */
  attached(sent: number): void {
    this.keeper.vitals.contact = sent;
    this.keeper.update();
    this.answered = true;
    this.#setKnown();
  }

  /**
   * Has the session kept while the handlers of these attempts may block the event loop. With `only`, earlier
   * attempts no longer count.
   */
  cover(attempts: Attempt[], only = false): void {
    const { vitals } = this.keeper;
    const least = Math.max(now() + HUNG * this.me.ttl, only ? 0 : vitals.until);
    vitals.until = attempts.reduce((latest, attempt) => Math.max(latest, endOfGrace(attempt)), least);
    this.keeper.update();
  }

  /** Notes that an attempt begins. false: the masters may have requeued it while the event loop was blocked. */
  claim(attempt: Attempt): boolean {
    const { vitals } = this.keeper;
    const { epoch } = attempt;
    attempt.epoch = undefined;
    if (this.#fenceCount < this.#compactAt) {
      vitals.setLastFence(this.#fenceCount++, attempt.exactFence);
    } else {
      const begun = this.table.begun().slice(0, MAX_FENCES);
      vitals.setFences(begun.map(BigInt));
      this.#fenceCount = begun.length;
      this.#compactAt = Math.min(2 * begun.length + 256, MAX_FENCES);
    }
    return epoch === undefined || !this.isOutdated(epoch);
  }

  /** Reports whether the keeper has declared the worker blocked since it had this epoch. */
  isOutdated(epoch: number): boolean {
    return epoch % 2 === 1 || epoch !== this.keeper.vitals.epoch;
  }

  /** Ends its own heartbeats. The keeper continues until it is closed too. */
  close(): void {
    this.#closed.abort();
    this.#wake.ring();
  }

  /** Sends a heartbeat at once: a handler has told something. */
  beatNow(): void {
    this.#wake.ring();
  }

  async run(): Promise<void> {
    for (let pause = FIRST; !this.#closed.signal.aborted; ) {
      await this.#wake.wait(pause);
      const heard = this.#closed.signal.aborted || (await this.tell(this.table.running()));
      pause = heard ? this.me.ttl / 3 : Math.min(2 * pause, this.me.ttl / 3);
    }
  }

  /** Sends a heartbeat, with what these attempts have to tell. false: try again soon. */
  tell(attempts: Attempt[]): Promise<boolean> {
    const told = this.#last.then(() => this.#tell(attempts));
    this.#last = told;
    return told;
  }

  async #tell(attempts: Attempt[]): Promise<boolean> {
    try {
      await this.#beat(attempts);
      this.answered = true;
      this.#setKnown();
      return true;
    } catch (e) {
      this.answered = false;
      if (e instanceof NoMaster) {
        this.me.silence(e);
      } else if (e instanceof NotTrusted) {
        this.me.silence(e);
        return true; // soon would be no better
      } else if (e instanceof Refused && (e.reason === "NO_SESSION" || e.reason === "BOOT_REPLACED")) {
        // The next session takes the attempts along, but a worker that asks for no tasks opens none.
        this.#sessionless = attempts.length > 0 ? this.#sessionless || now() : 0;
        if (e.reason === "BOOT_REPLACED" || now() - this.#sessionless > this.me.ttl) {
          attempts.forEach((attempt) => attempt.stop("lost"));
        }
      } else if (e instanceof Refused) {
        if (e.message !== this.#refusal) {
          this.me.log(`the masters refuse heartbeats: ${e.message}`);
        }
        this.#refusal = e.message;
        return true;
      }
      return false;
    }
  }

  async #beat(attempts: Attempt[]): Promise<void> {
    const told = newsOf(attempts);
    const body: Json = { held: this.table.held() };
    if (told.length > 0) {
      body.progress = told.map(([, progress]) => progress);
    }
    const sent = now();
    const answer = await this.#send(body);
    this.keeper.vitals.contact = sent;
    this.keeper.update(); // the response may have named new members
    this.#refusal = "";
    this.#sessionless = 0;
    told.forEach(([live, progress]) => (live.sent = progress));
    const running = this.table.running();
    const term: string = answer.position?.term ?? "";
    if (term !== this.#term) {
      this.#term = term;
      running.forEach((attempt) => attempt.live?.again()); // a new leader has none of it
      running.forEach((attempt) => attempt.output?.leaderIs(Number(term)));
    }
    this.table.abort(answer.aborts);
  }

  /** Sends a heartbeat with the running steps. */
  async #send(body: Json): Promise<Json> {
    const third = this.me.ttl / 3;
    const options = { patience: third, answerTime: third, signal: this.#closed.signal };
    const running = this.#runningSteps.report(this.table.running());
    const answer = await this.me.ask("heartbeat", { ...body, running }, options);
    if (running) {
      this.#runningSteps.accepted(running);
    }
    return answer;
  }
}

/** Returns the new progress of attempts, as far as a request has room. The next one begins elsewhere. */
function newsOf(attempts: Attempt[]): [Live, Json][] {
  const all = attempts.flatMap(({ live }): [Live, Json][] => (live?.fresh ? [[live, live.latest!]] : []));
  const first = Math.floor(Math.random() * all.length);
  return [...all.slice(first), ...all.slice(0, first)].slice(0, MAX_BYTES / 1024);
}

/** Returns the attempt's deadline, plus the stop grace if its queue sets one. */
function endOfGrace({ deadline, assignment }: Attempt): number {
  return deadline + (assignment.stop_grace ? seconds(assignment.stop_grace) : 0);
}
