/** Finding the step that has failed an attempt. Such a step records nothing, so the attempt's report names it. */

const KEPT = 16; // errors of steps that one run of a handler remembers
const MAX_CAUSES = 100; // that are searched behind one error

/** One call of a step's function. */
export interface Try {
  name: string;
  began: number;
}

interface FailedTry {
  culprit: Try;
  /** The step that it runs in. */
  outer: string | undefined;
  error: unknown;
}

/** The latest errors of steps that are not recorded. */
export class FailedSteps {
  #failed: FailedTry[] = [];

  /** Notes an error. A step that only passes on the error of a step inside it is not the culprit. */
  add(failed: Try, outer: string | undefined, error: unknown): void {
    const inner = this.#causing(error).findLast((one) => one.outer === failed.name);
    this.#failed = [...this.#failed.slice(1 - KEPT), { culprit: inner?.culprit ?? failed, outer, error }];
  }

  /** Returns the try whose error is this one, or its cause. */
  culprit(error: unknown): Try | undefined {
    return this.#causing(error).at(-1)?.culprit;
  }

  #causing(error: unknown): FailedTry[] {
    const causes = causesOf(error);
    return this.#failed.filter((one) => causes.has(one.error));
  }
}

/** Returns what was thrown, with its causes and the members of AggregateErrors. */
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
      // A getter of it throws.
    }
  }
  return found;
}
