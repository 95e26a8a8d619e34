/**
 * Finding the recorded child calls by the digests of their inputs.
 *
 * A loop over an unordered collection can number its calls differently in a replay. A call whose input has moved
 * therefore exchanges names with the call that is recorded with that input. An exchange neither adds nor drops a name,
 * so no input runs twice.
 */

import { Permanent } from "../core/errors.js";
import type { Json } from "../core/values.js";
import type { Call } from "../tasks/call.js";
import { keyOf } from "./history.js";
import type { Session } from "./session.js";

const CALL = "STEP_CALL";

/** @internal Returns the name of a call in a fan-out. */
export function fanOutName(group: string, index: number): string {
  return `${group}/${index}`;
}

/** @internal Pairs the calls of one run of a handler with the recorded calls. */
export class InputDigests {
  /** By the handler's name for a call, after an exchange. */
  readonly #recordedNames = new Map<string, string>();
  /** The inverse of #recordedNames. */
  readonly #handlerNames = new Map<string, string>();
  /** The recorded names by their siblingKey, the last first. It is filled when an input first differs. */
  readonly #siblings = new Map<string, string[]>();
  /** By recorded digest and stem: the call that now has another input, and the unordered digest of that input. */
  readonly #displaced = new Map<string, { name: string; contents: number }>();

  /** `claimed` has the keys of the names that the handler has used. */
  constructor(
    readonly session: Session,
    readonly claimed: ReadonlySet<string>,
  ) {}

  /** Returns the name in the history for one of the handler's names. */
  recordedName(name: string): string {
    return this.#recordedNames.get(name) ?? name;
  }

  /** Finds the recorded call for each input that has moved. The other inputs get the remaining names. */
  matchFanOut(group: string, digests: readonly string[]): void {
    const moved: number[] = [];
    const unmatched = new Map<string, string[]>(); // recorded names by digest
    for (let i = 0; ; i++) {
      const name = this.recordedName(fanOutName(group, i));
      const digest = this.#digestOf(name);
      if (i >= digests.length && digest === undefined) {
        break; // the recorded fan-out may be longer
      }
      if (this.#isClaimed(name) || digests[i] === digest) {
        continue;
      }
      if (i < digests.length) {
        moved.push(i);
      }
      if (digest !== undefined) {
        append(unmatched, digest, name);
      }
    }
    unmatched.forEach((names) => names.reverse());
    for (const i of moved) {
      const recorded = unmatched.get(digests[i]!)?.pop();
      if (recorded !== undefined) {
        this.#exchangeNames(fanOutName(group, i), recorded);
      }
    }
  }

  /**
   * Finds the recorded call for a single call whose input has moved, among those with the same numbered name. It ignores
   * calls that were started at another time: in a sequential loop, a timestamp in an input can have advanced to the
   * timestamp of a later call.
   */
  matchSibling(name: string, digest: string): void {
    const own = this.recordedName(name);
    const recorded = this.#digestOf(own);
    if (recorded === undefined || recorded === digest || this.#isClaimed(own)) {
      return;
    }
    if (this.#siblings.size === 0) {
      this.#indexSiblings();
    }
    const names = this.#siblings.get(siblingKey(this.#find(own)!, digest)) ?? [];
    while (names.length > 0) {
      const sibling = names.pop()!;
      if (!this.#isClaimed(sibling)) {
        this.#exchangeNames(name, sibling);
        return;
      }
    }
  }

  /**
   * Warns of a claimed call whose input has changed, as a timestamp does. It fails the task before a numbered loop starts
   * an item again in place of an item that it has skipped.
   */
  check(name: string, digest: string, call: Call<unknown>): void {
    if (this.#find(name)) {
      const recorded = this.#digestOf(name);
      if (recorded !== undefined && recorded !== digest) {
        if (this.#displaced.size === 0) {
          this.session.attempt.writeError(`call "${name}" has another input in this replay, and gets the result of its recorded input\n`);
        }
        this.#displaced.set(`${recorded} ${stemOf(name)}`, { name, contents: call.unorderedDigest() });
      }
      return;
    }
    const first = this.#displaced.get(`${digest} ${stemOf(name)}`);
    if (first && first.contents !== call.unorderedDigest()) {
      const remedy = "name calls after their items instead of their positions, or fix the order in a step";
      const error = new Permanent(`the replay has mixed up its calls: "${name}" has the input that is recorded for "${first.name}": ${remedy}`);
      this.session.fail(error);
      throw error;
    }
  }

  /** Gives the handler's call an unclaimed recorded name, whose owner gets the call's former name. */
  #exchangeNames(name: string, recorded: string): void {
    const owner = this.#handlerNames.get(recorded) ?? recorded;
    const vacated = this.recordedName(name);
    this.#recordedNames.set(owner, vacated);
    this.#handlerNames.set(vacated, owner);
    this.#recordedNames.set(name, recorded);
    this.#handlerNames.set(recorded, name);
  }

  #indexSiblings(): void {
    const { steps, open } = this.session.history;
    for (const call of [...steps, ...open.values()]) {
      if (call.kind === CALL && call.input_digest) {
        append(this.#siblings, siblingKey(call, call.input_digest), call.name);
      }
    }
    this.#siblings.forEach((names) => names.sort().reverse()); // so that equal replays match alike
  }

  /** Returns the step or the open wait of a call. */
  #find(name: string): Json | undefined {
    const { steps, positions, open } = this.session.history;
    const key = keyOf({ kind: CALL, name });
    return steps[positions.get(key) ?? -1] ?? open.get(key);
  }

  /** Returns undefined for a new call, and for a call that was started without a digest. */
  #digestOf(name: string): string | undefined {
    const digest: string | undefined = this.#find(name)?.input_digest;
    return digest === "0" ? undefined : digest;
  }

  #isClaimed(name: string): boolean {
    return this.claimed.has(keyOf({ kind: CALL, name }));
  }
}

/** Returns a name without its numbers. */
function stemOf(name: string): string {
  return name.replace(/\d+/g, "");
}

/** Selects the recorded calls that have one input, and were started together with a call under its numbered name. */
function siblingKey({ name, since }: Json, digest: string): string {
  return `${digest} ${since} ${stemOf(name)}`;
}

function append(lists: Map<string, string[]>, key: string, name: string): void {
  const names = lists.get(key) ?? [];
  names.push(name);
  lists.set(key, names);
}
