/**
 * This module records published values and the replies to requests. Unlike steps, they have no position in the history,
 * and do not count as progress of the task.
 */

import { cut } from "../core/describe.js";
import { Permanent, Stopped } from "../core/errors.js";
import { decodedSize, isLarge, largest } from "../core/size-limits.js";
import { CONTENT_TYPE, encode, type Json } from "../core/values.js";
import type { Admission } from "./admission.js";
import { insideStep, runningBlock, runningStep } from "./context.js";
import type { Replay } from "./replay.js";
import { ANSWERED, REJECTED, replyDisagreement } from "./replay-errors.js";
import type { Session } from "./session.js";
import { never } from "./wait.js";

/** The maximum size of the reason for a rejection. */
const MAX_REASON_BYTES = 4 << 10;

/** The step name that `runningStep` returns while a request's validator runs. */
export const VALIDATOR = "the check of validate";

/** The members of `Workflow` that a `Publisher` uses. */
interface Flow {
  readonly session: Session;
  readonly replay: Replay;
  readonly admission: Admission;
  readonly draining: boolean;
  readonly markers: {
    replayVerdict(request: Json): boolean | undefined;
    recordVerdict(request: Json, accepted: boolean): Promise<void>;
    replayReruns(request: Json): void;
  };
}

/** @internal Publishes values and replies to requests, for one run of a handler. */
export class Publisher {
  /** The API's `Published` record for each name that earlier runs have published. */
  readonly #published: Map<string, Json>;
  /**
   * How often this run has published each name outside steps. Calls inside steps are not counted, because a replay
   * skips them.
   */
  readonly #counts = new Map<string, number>();
  /** The requests that this run has answered. */
  readonly #answered = new WeakSet<Json>();
  readonly #validated = new WeakSet<Json>();

  constructor(readonly flow: Flow) {
    const { published = [] } = flow.session.attempt.assignment;
    this.#published = new Map(published.map((one: Json) => [one.name, one]));
  }

  /**
   * Publishes a value. A replay skips the calls that an earlier run has made, so that readers do not see an older value
   * again.
   */
  async publish(name: string, value: unknown): Promise<void> {
    const result = encodeResult(value, `the value "${name}"`);
    const number = (this.#counts.get(name) ?? 0) + 1;
    if (runningStep()) {
      return this.#send({ name, publish: number, nested: true, ...result });
    }
    this.#counts.set(name, number);
    const { count = 0, position = 0 } = this.#published.get(name) ?? {};
    if (number > count || this.flow.session.history.deliveredPosition >= position) {
      if (!this.#shouldSkip(number > count)) {
        await this.#send({ name, publish: number, ...result });
      }
    }
  }

  async answer(signal: Json, value: unknown): Promise<void> {
    await this.#reply(signal, encodeResult(value, `the answer to request "${signal.name}"`));
  }

  /**
   * Rejects a request. If the attempt has been stopped for a reason other than cancellation, a new rejection is
   * skipped, because the next attempt may carry out the request.
   */
  async reject(signal: Json, reason: unknown): Promise<void> {
    const { attempt, requests } = this.flow.session;
    if (attempt.stopping === undefined || attempt.stopping === "cancelled" || requests.owed.has(signal)) {
      await this.#reply(signal, rejection(reason));
    }
  }

  /**
   * Returns whether a request is accepted. If the history has no verdict yet, `check` is called and its verdict is
   * recorded.
   */
  async validate(signal: Json, check: () => unknown): Promise<boolean> {
    if (this.#validated.has(signal) || this.#hasReplied(signal)) {
      // A replay could not distinguish two verdicts on one request.
      throw new Permanent(`request "${signal.name}" is already validated or answered: call validate once, before you answer`);
    }
    const accepted = this.#replayVerdict(signal) ?? (await this.#runValidator(signal, check));
    this.#validated.add(signal);
    if (!accepted) {
      this.#noteReply(signal);
    }
    return accepted;
  }

  #hasReplied(signal: Json): boolean {
    return !this.flow.session.requests.unreplied.has(signal);
  }

  #noteReply(signal: Json): void {
    const { session, replay, markers } = this.flow;
    if (this.#hasReplied(signal)) {
      return;
    }
    if (session.requests.owed.has(signal)) {
      replay.scheduleReview();
    }
    session.requests.remove(signal);
    markers.replayReruns(signal);
  }

  /**
   * Returns whether an earlier run has accepted a request, or undefined if no run has decided yet. Without a recorded
   * verdict, the request's answer or rejection counts as the verdict. This covers requests that were handled before the
   * code called `validate`.
   */
  #replayVerdict(signal: Json): boolean | undefined {
    const verdicts: Record<string, boolean> = { [ANSWERED]: true, [REJECTED]: false };
    return this.flow.markers.replayVerdict(signal) ?? verdicts[signal.outcome];
  }

  /**
   * Calls `check`, and returns true if it accepts the request. The verdict is recorded, unless the caller is inside a
   * saga whose work is going to be undone.
   */
  async #runValidator(signal: Json, check: () => unknown): Promise<boolean> {
    if (runningBlock() !== undefined && this.#shouldSkip(true)) {
      return ((await this.flow.replay.running(async () => insideStep({ name: VALIDATOR }, check))) ?? undefined) === undefined;
    }
    await this.#admitReply(signal.name);
    return this.#runHoldingResults(signal.name, () => this.#decide(signal, check));
  }

  /**
   * Calls `check`, and records the verdict. If the request is rejected and its sender waits for a reply, the reply
   * itself is the record. Any other verdict gets its own history entry, because the answer to an accepted request may
   * follow days later.
   */
  async #decide(signal: Json, check: () => unknown): Promise<boolean> {
    const reason = (await insideStep({ name: VALIDATOR }, check)) ?? undefined;
    if (reason !== undefined && typeof reason !== "string") {
      throw new TypeError(`${VALIDATOR} returned a ${typeof reason}, want a reason for rejecting, or undefined`);
    }
    const accepted = reason === undefined;
    if (!accepted && this.#awaitsAnswer(signal)) {
      await this.#recordReply(signal, rejection(reason));
      this.#answered.add(signal);
    } else {
      await this.flow.markers.recordVerdict(signal, accepted);
    }
    return accepted;
  }

  #awaitsAnswer(signal: Json): boolean {
    return Boolean(signal.request_id) && !signal.answered && !this.#answered.has(signal);
  }

  /**
   * Whether the calling code is being interrupted, because the handler is ending or the enclosing saga has failed. A
   * reply in this state is not held against the history, because the first run did not send that reply either.
   */
  get #isInterrupted(): boolean {
    const { attempt } = this.flow.session;
    return attempt.stopping !== undefined || !attempt.running || runningBlock()?.closed === true;
  }

  async #reply(signal: Json, outcome: Json): Promise<void> {
    const { succeeded } = this.flow.session.reruns;
    const error = this.#hasReplied(signal) ? undefined : replyDisagreement(signal, outcome.error ? REJECTED : ANSWERED, succeeded);
    if (error && this.#isInterrupted) {
      return;
    }
    this.#noteReply(signal);
    if (error) {
      return this.flow.session.disagree(error, Boolean(signal.outcome_binding));
    }
    if (!this.#awaitsAnswer(signal)) {
      return;
    }
    const isUndone = (): boolean => runningBlock() !== undefined && this.#shouldSkip(true);
    if (isUndone()) {
      return; // the code that handles the failure of the branch's saga can still reply
    }
    this.#answered.add(signal);
    try {
      await this.#admitReply(signal.name);
      if (isUndone()) {
        this.#answered.delete(signal);
        return;
      }
      await this.#runHoldingResults(signal.name, () => this.#recordReply(signal, outcome));
    } catch (e) {
      this.#answered.delete(signal); // the handler may try again, and only the first answer counts
      throw e;
    }
  }

  /**
   * Reports whether to skip a value or a reply because the branch's work may be undone. In addition to the cases of
   * `Admission.skipsMessage`, this applies in a saga that is still open when the handler has ended.
   */
  #shouldSkip(isNew: boolean): boolean {
    const { admission, draining } = this.flow;
    return admission.skipsMessage(isNew) || (draining && runningBlock() !== undefined);
  }

  #send(message: Json): Promise<void> {
    return this.#runHoldingResults(message.name, () => this.#record(message));
  }

  /**
   * Resolves when the handler may give a new reply or verdict. A replay first has to repeat the rejections of earlier
   * runs, because a new reply must not depend on a request that was rejected.
   */
  async #admitReply(name: string): Promise<void> {
    const { replay, admission } = this.flow;
    if (replay.owesRejection) {
      await replay.rejectionsRepeated();
    }
    if (!admission.isOpen) {
      await admission.admit(`a reply to request "${name}"`);
    }
  }

  /**
   * Runs work that a replay skips, and delivers no results to other branches meanwhile. The work takes no time in a
   * replay, so no other branch may overtake the calling branch in this run either.
   */
  #runHoldingResults<T>(name: string, work: () => Promise<T>): Promise<T> {
    const { replay, draining } = this.flow;
    if (runningStep()) {
      return replay.running(work);
    }
    if (runningBlock()?.closed) {
      return never();
    }
    if (draining) {
      throw new Error(`"${name}" was not recorded: the handler has ended`);
    }
    return replay.running(() => replay.preparing(work()));
  }

  async #recordReply(signal: Json, outcome: Json): Promise<void> {
    const { admission } = this.flow;
    // A binding reply is a reply that every replay has to repeat. Two kinds of reply cannot be binding. A replay skips
    // a reply inside a step. It also cannot repeat the cleanup that a cancelled task does after an unrecorded error.
    const binding = !runningStep() && admission.unrecorded.blocking() === undefined;
    await this.#record({ name: signal.name, answers: signal.request_id, ...outcome, ...(binding && { binding }) });
  }

  async #record(message: Json): Promise<void> {
    const { session, replay } = this.flow;
    const { attempt } = session;
    if (replay.over) {
      throw new Stopped(attempt.stopping ?? "lost");
    }
    const sealed = message.error ? message : (attempt.sealer?.seal(message) ?? message);
    const outcome = await attempt.request(isLarge(sealed.result) ? { ...sealed, result_blob: "" } : sealed);
    if (session.sagaSteps.mayBeCancellation(outcome)) {
      if (runningStep()) {
        return; // a cancelled task publishes nothing, but the step has to run to its end
      }
      await session.sagaSteps.outlast();
    }
    if (outcome === "STEP_FULL") {
      throw new Permanent(`"${message.name}" was not recorded: a task can publish 1,000 names, whose latest values have 32 MiB in total`);
    }
    session.confirm(message.name, outcome);
  }
}

/** Returns the fields of the API's `StepDone` for a rejection. */
function rejection(reason: unknown): Json {
  return { error: cut(String(reason ?? ""), MAX_REASON_BYTES) || "rejected" };
}

/**
 * Returns the fields of the API's `StepDone` for a value. Throws `Permanent` if the value cannot be encoded or is too
 * large.
 */
function encodeResult(value: unknown, what: string): Json {
  let result: string;
  try {
    result = encode(value, what) ?? "";
  } catch (e) {
    throw new Permanent(`${what} cannot be recorded: ${(e as Error).message}`);
  }
  if (decodedSize(result) > largest()) {
    throw new Permanent(`${what} has ${decodedSize(result)} bytes, want at most ${largest()}`);
  }
  return { result, content_type: result && CONTENT_TYPE };
}
