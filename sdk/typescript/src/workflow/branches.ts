/** Telling a branch that nothing awaits, such as an async callback of `forEach`, from the loser of a race. */

import { enteredFunctions, type Trace } from "./promises.js";

const isFloating = (trace: Trace): boolean => !trace.settled && !trace.subscribed;

/** @internal The async functions of one run of a handler that have begun with a step or a wait. */
export class Branches {
  #traces: Trace[] = [];
  #pruneAt = 16;

  /** Is called when the handler calls a step or a wait. */
  note(): void {
    this.#traces.push(...enteredFunctions());
    if (this.#traces.length > this.#pruneAt) {
      this.#traces = this.#traces.filter(isFloating);
      this.#pruneAt = 16 + 2 * this.#traces.length;
    }
  }

  /** Whether one of them is still waiting, although nothing depends on its result. */
  get isAnyFloating(): boolean {
    return this.#traces.some(isFloating);
  }
}
