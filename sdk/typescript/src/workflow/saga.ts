/** Compensation: undoing earlier steps when a later one fails permanently. */

import { cut } from "../core/describe.js";
import { NotInTime, Permanent, Stopped, TaskFailed } from "../core/errors.js";
import { CONTENT_TYPE, encode } from "../core/values.js";
import { Block } from "./block.js";
import { MAX_ERROR, textOfTry } from "./failure.js";
import { keyOf } from "./history.js";
import { markerName } from "./markers.js";
import { insideBlock, keepPlaces, runningBlock, runningStep } from "./place.js";
import { unobserved } from "./promises.js";
import { read, record } from "./step.js";
import { TIMES } from "./times.js";
import type { OnFailure, Workflow } from "./workflow.js";

/** @internal One call of `saga`. */
export class Saga {
  readonly #block = new Block(runningBlock());
  readonly #nested = runningStep() !== undefined;
  #compensating = false;

  constructor(readonly flow: Workflow) {}

  run<Result>(body: (onFailure: OnFailure) => Result | Promise<Result>): Promise<Result> {
    return this.flow.sagas.track(this.#block, () => this.#run(body));
  }

  async #run<Result>(body: (onFailure: OnFailure) => Result | Promise<Result>): Promise<Result> {
    const block = this.#block;
    const { running } = this.flow.attempt;
    const { session, replay } = this.flow;
    this.flow.releasePlaces ??= keepPlaces(); // branches outlive the function, and must still find their block
    if (!session.knows()) {
      // Without that level, a retry could continue after the compensations.
      await replay.preparing(session.need("a saga"));
    }
    let error: unknown;
    try {
      const call = async (): Promise<Result> => body((name, undo) => this.#add(name, undo));
      const result = await new Promise<Result | undefined>((resolve, reject) => {
        // In a replay of a failed saga, the function may be left waiting for steps that must not start.
        block.resume = () => void unobserved(() => this.#settled().then(() => resolve(undefined)));
        insideBlock(block, () => (running && !this.#nested ? running.sagaIo.watch(call) : call())).then(resolve, reject);
      });
      if (block.recorded === undefined) {
        if (!block.closed) {
          block.undos.forEach((_, name) => block.forget(name));
        }
        return result as Result;
      }
    } catch (e) {
      if (block.recorded === undefined && !isFinal(e)) {
        throw e;
      }
      error = e;
    }
    session.compensating++;
    try {
      throw await this.#compensate(error);
    } finally {
      session.compensating--;
    }
  }

  #add(given: string, undo: () => unknown): void {
    const uses = this.flow.claimCompensation(given);
    const name = uses > 1 ? markerName(given, String(uses)) : given; // the saga fails, and must still run it
    const { positions, steps } = this.flow.session.history;
    for (const block of this.#block.outwards) {
      block.undos.set(name, undo);
      const at = positions.get(keyOf({ kind: "STEP_RUN", name: markerName(name, block.note) }));
      if (at !== undefined) {
        block.stopped = true;
        block.recorded = String(read(steps[at]!));
        block.resume();
      }
    }
    if (uses > 1) {
      throw new Permanent(`the name of compensation "${given}" is used twice in one attempt`);
    }
  }

  /** Runs the compensations, and returns the saga's error. */
  async #compensate(error: unknown): Promise<Error> {
    const { flow } = this;
    const block = this.#block;
    if (flow.attempt.stopping) {
      return new Stopped(flow.attempt.stopping); // the next attempt decides
    }
    const own = isFinal(error) ? error.message : undefined;
    // Of a step's own error, a replay has only the text.
    const fromStep = [...flow.permanent.values()].some((failure) => textOfTry(failure.error) === cut(own ?? "", MAX_ERROR));
    await this.#stop(own ?? "");
    if (block.undos.size === 0 && flow.cancelling && !this.#nested) {
      await flow.applyCancels("saga"); // a child that has succeeded unnoticed adds its compensation in the replay
    }
    const same = own !== undefined && (block.recorded ?? cut(own, MAX_ERROR)) === cut(own, MAX_ERROR);
    const texts = [same ? own : block.recorded];
    for (const [name, undo] of [...block.undos].reverse()) {
      try {
        await flow.step(name, async () => void (await undo()), undefined, true);
      } catch (e) {
        if (!(e instanceof Permanent)) {
          flow.sagas.failure = { error: e };
          flow.replay.suspender.mustReplay = true; // the next wait fails the attempt
          throw e;
        }
        texts.push(`compensation "${name}" failed: ${e.message}`);
      }
      block.forget(name);
    }
    return same && !fromStep && texts.length === 1 && error instanceof Permanent ? error : new Permanent(texts.join("\n"), { cause: error });
  }

  /** Resolves when the block's branches have added all their compensations, which ordinary I/O may delay. */
  #settled(): Promise<void> {
    const { replay, attempt, session } = this.flow;
    const { undos } = this.#block;
    return replay.until(({ gap, quiet }) => {
      const passedBefore = gap && (undos.size > 0 ? undos.has(gap.name) : !session.history.compensates);
      if (this.#compensating || passedBefore) {
        return true;
      }
      return quiet && (!gap || replay.passesGaps()) && (!attempt.running?.sagaIo.busyIn(this.#block) || replay.stalled(TIMES.stall));
    });
  }

  /** Ends the block's other branches, and records that the saga is compensating. */
  async #stop(text: string): Promise<void> {
    const { session, replay, markers, permanent } = this.flow;
    const block = this.#block;
    block.stopped = true;
    if (replay.suspender.suspended) {
      await replay.until(() => true);
    }
    block.waits.forEach((wait) => wait.abandon());
    if (!this.#nested) {
      await this.#settled();
    }
    block.waits.forEach((wait) => wait.cancel());
    this.#compensating = true;
    replay.suspender.mustReplay ||= this.flow.cancelling; // only a replay finds a child that has succeeded unnoticed
    await replay.running(async () => {
      // A step without a policy could otherwise succeed in a later attempt.
      for (const [name, failure] of permanent) {
        permanent.delete(name);
        await record(this.flow, failure);
        session.consume(name + failure.error); // as a replay does
      }
      const [first] = block.undos.keys();
      if (first !== undefined && block.recorded === undefined) {
        session.history.count++;
        await markers.record({ name: markerName(first, block.note), result: encode(cut(text, MAX_ERROR), "the saga's error"), content_type: CONTENT_TYPE });
      }
    });
  }
}

/** Reports whether retrying the task cannot help. */
function isFinal(error: unknown): error is Error {
  const all = error instanceof AggregateError && error.errors.length > 0 && error.errors.every(isFinal); // from Promise.any
  return all || error instanceof Permanent || error instanceof TaskFailed || error instanceof NotInTime;
}
