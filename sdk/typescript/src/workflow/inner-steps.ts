/** This module tracks the steps directly inside one outer step, across the tries of that step. */

import type { Json } from "../core/values.js";
import { explainUnrecorded } from "./unrecorded-errors.js";

/** @internal A step's record, or the error of its recorded final failure. */
export type Outcome = { readonly name: string } & ({ readonly record: Json } | { readonly error: unknown });

/** @internal The steps inside an outer step that has not succeeded yet. */
export class InnerSteps {
  /** The recorded outcomes that the running try has got, in order. */
  outcomes: Outcome[] = [];
  /** The errors of the steps without a policy. A later try would run those steps again, so no other may follow them. */
  readonly unrecorded = new Map<string, unknown>();
  /** The history of a run lacks the run's own records, so a later try gets them from here, as a replay would. */
  readonly #earlier = new Map<string, Outcome[]>();
  #refusal: { error: unknown } | undefined;

  /** Prepares a later try of the outer step. A failure that no success has followed gets new tries. */
  beginTry(): void {
    const kept = this.outcomes.slice(0, this.outcomes.findLastIndex((outcome) => "record" in outcome) + 1);
    for (const [name, outcomes] of Map.groupBy(kept, (outcome) => outcome.name)) {
      this.#earlier.set(name, [...outcomes, ...(this.#earlier.get(name) ?? [])]);
    }
    this.outcomes = [];
    this.unrecorded.clear();
    this.#refusal = undefined;
  }

  /** Returns the outcome that the step has had in an earlier try, if any. */
  takeEarlier(name: string): Outcome | undefined {
    const outcome = this.#earlier.get(name)?.shift();
    if (outcome) {
      this.outcomes.push(outcome);
    }
    return outcome;
  }

  /** Throws if the step would follow the unrecorded error of another step. */
  admit(name: string): void {
    const [oldest] = this.unrecorded;
    if (oldest && !this.unrecorded.delete(name)) {
      this.#refusal = { error: explainUnrecorded({ step: oldest[0], error: oldest[1] }, `step "${name}"`) };
      this.checkComplete();
    }
  }

  /** Throws if a step has been refused, because the try has then not done all its work. */
  checkComplete(): void {
    if (this.#refusal) {
      throw this.#refusal.error;
    }
  }
}
