/** Recording published values and answers. They take no position in a history, and are no progress of the task. */

import { cut } from "../core/describe.js";
import { Permanent, Stopped } from "../core/errors.js";
import { VALUES } from "../core/feature.js";
import { decodedSize, isLarge, largest } from "../core/sizes.js";
import { CONTENT_TYPE, encode, type Json } from "../core/values.js";
import { runningBlock, runningStep } from "./place.js";
import type { Replay } from "./replay.js";
import type { Session } from "./session.js";
import { never } from "./wait.js";

const MAX_REASON = 4 << 10; // bytes

/** The part of Workflow that a Publisher uses. */
interface Flow {
  readonly session: Session;
  readonly replay: Replay;
  readonly draining: boolean;
}

/** @internal The values and answers of one run of a handler. */
export class Publisher {
  /** By name: the API's Published, from earlier runs. */
  readonly #published: Map<string, Json>;
  /** By name: this run's calls outside steps. A replay does not reach those inside. */
  readonly #counts = new Map<string, number>();
  /** The signals that this run has answered. */
  readonly #answered = new WeakSet<Json>();

  constructor(readonly flow: Flow) {
    const { published = [] } = flow.session.attempt.assignment;
    this.#published = new Map(published.map((one: Json) => [one.name, one]));
  }

  /** Records a value, unless a replay would show readers an older one again. */
  async publish(name: string, value: unknown): Promise<void> {
    const result = encodeResult(value, `the value "${name}"`);
    const number = (this.#counts.get(name) ?? 0) + 1;
    if (runningStep()) {
      return this.#send({ name, publish: number, nested: true, ...result });
    }
    this.#counts.set(name, number);
    const { count = 0, position = 0 } = this.#published.get(name) ?? {};
    if (number > count || this.flow.session.history.given >= position) {
      await this.#send({ name, publish: number, ...result });
    }
  }

  async answer(signal: Json, value: unknown): Promise<void> {
    await this.#reply(signal, encodeResult(value, `the answer to request "${signal.name}"`));
  }

  async reject(signal: Json, reason: unknown): Promise<void> {
    await this.#reply(signal, { error: cut(String(reason ?? ""), MAX_REASON) || "rejected" });
  }

  async #reply(signal: Json, outcome: Json): Promise<void> {
    if (signal.answered || !signal.request_id || this.#answered.has(signal)) {
      return;
    }
    this.#answered.add(signal);
    try {
      await this.#send({ name: signal.name, answers: signal.request_id, ...outcome });
    } catch (e) {
      this.#answered.delete(signal); // the handler may try again, and only the first answer counts
      throw e;
    }
  }

  #send(message: Json): Promise<void> {
    const { replay, draining } = this.flow;
    if (runningStep()) {
      return replay.running(() => this.#record(message));
    }
    if (runningBlock()?.closed) {
      return never();
    }
    if (draining) {
      throw new Error(`"${message.name}" was not recorded: the handler has ended`);
    }
    // A replay skips this call, and takes no time for it. So no result may overtake the branch meanwhile.
    return replay.running(() => replay.preparing(this.#record(message)));
  }

  async #record(message: Json): Promise<void> {
    const { session, replay } = this.flow;
    const { attempt } = session;
    await session.need("publish", VALUES);
    if (replay.over) {
      throw new Stopped(attempt.stopping ?? "lost");
    }
    const sealed = message.error ? message : (attempt.sealer?.seal(message) ?? message);
    const outcome = await attempt.request(isLarge(sealed.result) ? { ...sealed, result_blob: "" } : sealed);
    if (outcome === "STEP_FULL") {
      throw new Permanent(`"${message.name}" was not recorded: a task can publish 1,000 names, whose latest values have 32 MiB in total`);
    }
    session.confirm(message.name, outcome);
  }
}

/** Returns the fields of a StepDone for a value. */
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
