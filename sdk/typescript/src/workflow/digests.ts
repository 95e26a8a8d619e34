/**
 * This module matches a handler's child calls with the recorded calls, by the digests of their inputs.
 *
 * A loop over an unordered collection can number its calls differently in a replay, so that an input moves to a call
 * with another name. That call then exchanges names with the call that was recorded with the same input. An exchange
 * neither adds nor drops a name, so no input runs twice.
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
  /** Maps the handler's name for a call to the call's name in the history. Only exchanged names have an entry. */
  readonly #recordedNames = new Map<string, string>();
  /** Maps a call's name in the history to the handler's name for the call. Only exchanged names have an entry. */
  readonly #handlerNames = new Map<string, string>();
  /**
   * The names of the recorded calls, for finding the call that has a given input. They are grouped by `siblingKey`, and
   * sorted in descending order. The map is filled when an input first differs from the recorded input.
   */
  readonly #siblings = new Map<string, string[]>();
  /**
   * The recorded calls that have another input in this run. `check` uses them to detect an input that has moved to a
   * new call. The key combines the recorded digest with the call's name, without its numbers. `contents` is a digest of
   * the new input that ignores order.
   */
  readonly #displaced = new Map<string, { name: string; contents: number }>();

  /** `claimed` tells which names the handler has already used for steps and calls. Its entries come from `keyOf`. */
  constructor(
    readonly session: Session,
    readonly claimed: ReadonlySet<string>,
  ) {}

  /** Returns the name under which the history stores the call that the handler has named `name`. */
  recordedName(name: string): string {
    return this.#recordedNames.get(name) ?? name;
  }

  /**
   * Matches the inputs of a fan-out with the recorded calls, in case a replay passes the inputs in another order. A
   * recorded input gets the name of its recorded call. The other inputs get the remaining names.
   */
  matchFanOut(group: string, digests: readonly string[]): void {
    const moved: number[] = [];
    const unmatched = new Map<string, string[]>(); // recorded names by digest
    for (let i = 0; ; i++) {
      const name = this.recordedName(fanOutName(group, i));
      const digest = this.#digestOf(name);
      if (i >= digests.length && digest === undefined) {
        break; // the loop passes the last input because the recorded fan-out may be longer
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
   * Finds the recorded call with the same input, in case a replay numbers its calls in another order. For example, the
   * call "send 2" may now have the input of the recorded call "send 5". The two calls must have been started together,
   * and their names may differ only in their numbers.
   *
   * Calls that were started at another time are ignored. In a sequential loop, a timestamp in one input can have
   * advanced to the timestamp that is recorded for a later call.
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
   * Checks a call's input against the history. A changed input, such as a new timestamp, only causes a warning in the
   * task's output. The task fails if the old input then turns up in a new call. In that case the items of a numbered
   * loop have shifted, so one item would start twice and another would be skipped.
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

  /**
   * Makes the handler's call `name` use the history entry named `recorded`, which the handler has not used yet. The two
   * calls swap their names in the history.
   */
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
    this.#siblings.forEach((names) => names.sort().reverse()); // sorted so that equal replays choose the same call
  }

  /** Returns the history entry of a call: its step if the call has finished, or else its open wait. */
  #find(name: string): Json | undefined {
    const { steps, positions, open } = this.session.history;
    const key = keyOf({ kind: CALL, name });
    return steps[positions.get(key) ?? -1] ?? open.get(key);
  }

  /** Returns the recorded digest of a call's input, or undefined if the call is new or was started without a digest. */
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

/**
 * Returns a key that is equal for calls with the same input digest, the same start time and the same name apart from
 * numbers.
 */
function siblingKey({ name, since }: Json, digest: string): string {
  return `${digest} ${since} ${stemOf(name)}`;
}

function append(lists: Map<string, string[]>, key: string, name: string): void {
  const names = lists.get(key) ?? [];
  names.push(name);
  lists.set(key, names);
}
