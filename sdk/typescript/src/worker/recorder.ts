/** Recording what handlers have done. */

import { NoMaster, NotTrusted, Refused } from "../core/errors.js";
import { pause } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Bell } from "./bell.js";
import { BAD, GONE, type Identity } from "./identity.js";
import { MAX_BYTES, MAX_REPORTS } from "./table.js";
import { Requests } from "./workflow-requests.js";

interface Recording {
  step: Json;
  answer: (outcome: string) => void;
}

/** Sends the steps of all handlers since its last request, until a master has answered. */
export class Recorder {
  readonly requests: Requests;
  readonly #closed = new AbortController();
  readonly #came = new Bell();
  #waiting: Recording[] = [];

  constructor(readonly me: Identity) {
    this.requests = new Requests(me, this.#closed.signal);
  }

  /** Gives up what no master has answered: the attempts are over. */
  close(): void {
    this.#closed.abort();
    this.#came.ring();
  }

  /** Has a step recorded. Returns a StepOutcome, or why the masters refuse it. The answer to a request is JSON. */
  record(step: Json): Promise<string> {
    if (step.ask) {
      return this.requests.send(step).then(JSON.stringify);
    }
    return new Promise((answer) => {
      this.#waiting.push({ step, answer });
      this.#came.ring();
    });
  }

  async run(): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      await this.#came.wait();
      await new Promise(setImmediate); // other handlers may do a step in the same turn
      for (let steps; !signal.aborted && (steps = this.#next()).length > 0; ) {
        await this.#send(steps);
      }
    }
    this.#waiting.forEach(({ answer }) => answer("STEP_VOID"));
  }

  /** Returns the steps that the next request has room for. */
  #next(): Recording[] {
    let size = 0;
    let count = 0;
    for (const { step } of this.#waiting.slice(0, MAX_REPORTS)) {
      size += (step.result?.length ?? 0) + (step.error?.length ?? 0);
      if (count > 0 && size > MAX_BYTES) {
        break;
      }
      count++;
    }
    return this.#waiting.splice(0, count);
  }

  async #send(steps: Recording[]): Promise<void> {
    const answers = await this.#ask(steps.map(({ step }) => step));
    if (answers) {
      steps.forEach(({ answer }, i) => answer(answers[i]!));
      return;
    }
    for (const one of steps) {
      await this.#send([one]);
    }
  }

  /** Returns the answer to each step; undefined: one of several is wrong in itself. */
  async #ask(steps: Json[]): Promise<string[] | undefined> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        const { outcomes = [] } = await this.me.ask("steps", { steps }, { signal });
        return outcomes.length === steps.length ? outcomes : steps.map(() => `${outcomes.length} answers for ${steps.length} steps`);
      } catch (e) {
        if (e instanceof NoMaster) {
          this.me.silence(e);
        } else if (e instanceof NotTrusted) {
          this.me.silence(e);
          await pause(1, signal);
        } else if (!(e instanceof Refused)) {
          break; // it was given up
        } else if (e.status === 401 || !e.reason) {
          this.me.log(`the masters refuse to record steps, trying again: ${e.message}`); // its file may get a new token, or the proxy recover
          await pause(1, signal);
        } else if (BAD.has(e.reason) && steps.length > 1) {
          return undefined;
        } else {
          return steps.map(() => (GONE.has(e.reason) ? "STEP_VOID" : e.message));
        }
      }
    }
    return steps.map(() => "STEP_VOID");
  }
}
