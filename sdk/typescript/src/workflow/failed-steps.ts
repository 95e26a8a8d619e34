/**
 * This module finds the step whose error has failed an attempt. The history has no record of that step, so the
 * attempt's report names it.
 */

/** How many step errors one run of a handler remembers. */
const MAX_FAILED_TRIES = 16;
/** How many causes of one error are searched. */
const MAX_CAUSES = 100;

/** One call of a step's function. */
export interface Try {
  name: string;
  began: number;
}

interface FailedTry {
  culprit: Try;
  /** The name of the enclosing step, if the failed step is nested. */
  outer: string | undefined;
  error: unknown;
}

/** Remembers the latest step errors that are not recorded in the history. */
export class FailedSteps {
  #failed: FailedTry[] = [];

  /**
   * Remembers the error of a try. If the step only passes on the error of a nested step, the nested step is the
   * culprit.
   */
  add(failed: Try, outer: string | undefined, error: unknown): void {
    const inner = this.#triesCausing(error).findLast((one) => one.outer === failed.name);
    this.#failed = [...this.#failed.slice(1 - MAX_FAILED_TRIES), { culprit: inner?.culprit ?? failed, outer, error }];
  }

  /** Returns the try that has thrown `error` or one of its causes, or undefined if no remembered try has. */
  culprit(error: unknown): Try | undefined {
    return this.#triesCausing(error).at(-1)?.culprit;
  }

  #triesCausing(error: unknown): FailedTry[] {
    const causes = causesOf(error);
    return this.#failed.filter((one) => causes.has(one.error));
  }
}

/** Returns a thrown value together with its chain of causes and the members of any AggregateErrors. */
function causesOf(error: unknown): Set<unknown> {
  const found = new Set([error]);
  for (const one of found) {
    try {
      const { cause, errors } = Object(one) as Partial<AggregateError>;
      for (const inner of [cause, ...(Array.isArray(errors) ? errors.slice(0, MAX_CAUSES) : [])]) {
        if (inner !== undefined && found.size < MAX_CAUSES) {
          found.add(inner);
        }
      }
    } catch {
      // The thrown value has a getter that throws, so its causes are skipped.
    }
  }
  return found;
}
