/**
 * This module decides which wait gets which signal, and tracks the signals that the handler has not received.
 *
 * The signals of one name are numbered by an index. A wait that times out also uses an index, and appears in the
 * history as a signal with an error.
 */

import { duration, seconds } from "../core/durations.js";
import type { Json } from "../core/values.js";
import { type History, isSignal, keyOf, type Moment, SAGA_WAIT, SIGNAL, sortable } from "./history.js";
import type { Durable } from "./wait.js";

/** The result of decoding a signal's payload: the value, or the reason why the payload is invalid. */
export type Decoded = { value: unknown } | { problem: string };

/**
 * @internal A wait for a signal. The wait's index is not fixed until delivery, so a wait that loses a race leaves its
 * signal to the next wait.
 */
export interface SignalWait {
  readonly name: string;
  readonly timeout: number | undefined;
  readonly promise: Durable<any>;
  readonly made: Moment;
  /** Whether the wait receives a signal that it cannot decode, instead of skipping that signal. */
  readonly takesUndecodable: boolean;
  /** The index of the signal with which the wait was last paired. */
  index?: number;
  /** Decodes a signal's payload. Returns undefined while an asynchronous schema is still validating the payload. */
  decode(step: Json): Decoded | undefined;
  /** Gives the wait its signal or its timeout. `skipped` has the earlier signals that the wait could not decode. */
  deliver(step: Json, skipped: Json[]): void;
}

/**
 * @internal Pairs a signal wait with the history. `position` is set if the history has the wait's signal or timeout.
 * `park` is the wait to send to the masters if the history has neither. Both are unset while a signal is being decoded.
 */
export interface Match {
  wait: SignalWait;
  /** The indexes of the signals that the wait skips, followed by the index of its own signal. */
  indexes: number[];
  position?: number;
  park?: Json;
}

/** @internal The signal waits of one run of a handler. */
export class Signals {
  /**
   * The active waits, each with its creation order. A wait that has lost a race is removed until it is awaited again.
   */
  readonly #waits = new Map<SignalWait, number>();
  #nextSequence = 0;
  /** For each signal name, the highest index of a wait that the handler has abandoned. */
  readonly #abandoned = new Map<string, number>();
  /**
   * For each signal name, the lowest index that has not been received (`first`), and the higher indexes that have been
   * (`later`).
   */
  readonly #received = new Map<string, { first: number; later: Set<number> }>();
  readonly #undecodable = new Set<Json>();
  /**
   * The signal names for which `mayFinish` has returned true. The masters do not let the task succeed while a signal
   * with one of these names is pending.
   */
  readonly #nonePending = new Set<string>();
  /** For each signal name, how many indexes the waits have examined. The report of a replay uses these counts. */
  readonly asked = new Map<string, number>();

  constructor(
    readonly history: History,
    readonly changed: () => void,
  ) {}

  add(wait: SignalWait): void {
    const age = this.#nextSequence++;
    wait.promise.changed = () => {
      this.#waits.set(wait, age);
      this.changed();
    };
    wait.promise.cancel = () => {
      if (this.#remove(wait)) {
        this.#abandon(wait);
        this.changed();
      }
    };
    wait.promise.changed();
  }

  /** Reports whether the history has the signal that a new wait would get, or has an open wait for that signal. */
  isRecorded(name: string): boolean {
    const earlier = [...this.#waits.keys()].filter((wait) => wait.name === name && wait.promise.awaited).length;
    return this.history.has(keyOf({ kind: SIGNAL, name, index: (this.#received.get(name)?.first ?? 0) + earlier }));
  }

  /** Forgets all waits. */
  clear(): void {
    this.#waits.forEach((_, wait) => this.#remove(wait));
  }

  #abandon({ name, index = 0 }: SignalWait): void {
    this.#abandoned.set(name, Math.max(index, this.#abandoned.get(name) ?? 0, this.#received.get(name)?.first ?? 0));
  }

  #remove(wait: SignalWait): boolean {
    wait.promise.changed = () => undefined;
    return this.#waits.delete(wait);
  }

  /** Pairs the awaited waits, oldest first, with the signals that have not been received. */
  match(): Match[] {
    const matches: Match[] = [];
    if (this.#waits.size === 0) {
      return matches;
    }
    const after = new Map<string, number>();
    for (const [wait] of [...this.#waits].sort((a, b) => a[1] - b[1])) {
      if (wait.promise.awaited) {
        const match = this.#match(wait, after.get(wait.name) ?? this.#received.get(wait.name)?.first ?? 0);
        after.set(wait.name, match.indexes.at(-1)! + 1);
        matches.push(match);
      } else if (this.#waits.delete(wait) && wait.promise.lost) {
        this.#abandon(wait);
      }
    }
    return matches;
  }

  #match(wait: SignalWait, from: number): Match {
    const { name } = wait;
    const indexes: number[] = [];
    let left = wait.timeout;
    for (let index = from; ; index++) {
      if (this.#isReceived(name, index)) {
        continue;
      }
      indexes.push((wait.index = index));
      this.asked.set(name, Math.max(this.asked.get(name) ?? 0, index + 1));
      const position = this.history.positions.get(keyOf({ kind: SIGNAL, name, index }));
      if (position === undefined) {
        const patience = left === undefined ? undefined : duration(Math.max(left, 0.001));
        return { wait, indexes, park: { kind: SIGNAL, name, index: index || undefined, patience } };
      }
      const step = this.history.steps[position]!;
      const inherited = step.since !== undefined && this.#isInheritedTimer(wait, step);
      const decoded = step.error ? undefined : wait.decode(step);
      if (step.error ? !inherited : decoded && ("value" in decoded || wait.takesUndecodable)) {
        return { wait, indexes, position };
      }
      if (decoded) {
        this.#undecodable.add(step);
      } else if (!step.error) {
        return { wait, indexes };
      }
      if (left !== undefined) {
        left -= this.timeWaited(wait, step);
      }
    }
  }

  /** Returns how many seconds of a wait's timeout had passed when a signal arrived. */
  timeWaited(wait: Pick<SignalWait, "name" | "made">, signal: Json): number {
    return signal.since && !this.#isInheritedTimer(wait, signal) ? (Date.parse(signal.time) - Date.parse(signal.since)) / 1000 : 0;
  }

  #isReceived(name: string, index: number): boolean {
    const received = this.#received.get(name);
    return received !== undefined && (index < received.first || received.later.has(index));
  }

  /**
   * Reports whether a recorded timer was left behind by an earlier wait for the same signal, such as a wait that has
   * lost a race.
   */
  #isInheritedTimer({ name, made }: Pick<SignalWait, "name" | "made">, { since }: Json): boolean {
    return this.#abandoned.has(name) && sortable(since) < this.history.timeOf(made);
  }

  /**
   * Reports whether a wait needs a new timer, because the open timer was left behind by a wait that was cancelled or
   * has lost a race. The start time alone does not show this, because the race's winner may have arrived before the
   * timer started. The durations are therefore compared too.
   */
  #replacesTimer({ wait, park }: Match, timer: Json): boolean {
    const length = timer.until ? (Date.parse(timer.until) - Date.parse(timer.since)) / 1000 : 0;
    return this.#isInheritedTimer(wait, timer) || Math.abs(length - seconds(park!.patience)) > 0.002;
  }

  /**
   * Reports whether the handler should still ask for a recorded signal. That is the case if an earlier run waited for
   * the signal, and this run has not started that wait yet.
   */
  expects({ name, index = 0, since }: Json, matches: readonly Match[]): boolean {
    const settled = this.#isReceived(name, index) || index <= (this.#abandoned.get(name) ?? -1);
    return since !== undefined && name !== SAGA_WAIT.name && !settled && !matches.some(({ wait }) => wait.name === name);
  }

  /** Gives a wait its signal or its timeout, and marks the matched indexes as received. */
  deliver({ wait, indexes, position }: Match): void {
    const received = this.#received.get(wait.name) ?? { first: 0, later: new Set() };
    this.#received.set(wait.name, received);
    indexes.forEach((index) => received.later.add(index));
    while (received.later.delete(received.first)) {
      received.first++;
    }
    this.#remove(wait);
    const { steps, positions } = this.history;
    const passed = indexes.slice(0, -1).map((index) => steps[positions.get(keyOf({ kind: SIGNAL, name: wait.name, index }))!]!);
    wait.deliver(steps[position!]!, passed.filter((step) => !step.error));
  }

  /**
   * Returns the signal waits that a suspension has to start and to cancel. A wait that gets a new timer is in both
   * lists.
   */
  changes(matches: readonly Match[]): { start: Json[]; cancel: Json[] } {
    const unstarted = new Map(matches.map((match) => [keyOf(match.park!), match]));
    const cancel: Json[] = [];
    for (const [key, timer] of this.history.open) {
      const match = unstarted.get(key);
      if (timer.kind === SIGNAL && this.#abandoned.has(timer.name) && (!match || this.#replacesTimer(match, timer))) {
        cancel.push({ kind: SIGNAL, name: timer.name, index: timer.index });
      } else {
        unstarted.delete(key);
      }
    }
    return { start: [...unstarted.values()].map(({ park }) => park!), cancel };
  }

  /** Returns, for each signal name, how many signals the handler has received. */
  received(): Record<string, number> {
    return Object.fromEntries([...this.#received].map(([name, { first }]) => [name, first]));
  }

  /**
   * Returns the signals that the handler has not received. Signals with a name that the handler has never waited for
   * are left out, because new code may have removed those waits.
   */
  leftBehind(): Json[] {
    return this.history.steps
      .filter((step) => isSignal(step) && !step.error && this.asked.has(step.name) && !this.#isReceived(step.name, step.index ?? 0));
  }

  /**
   * Returns true if no signal with this name is pending. If such a signal arrives after a true result, the masters do
   * not let the task succeed while the signal is pending.
   */
  mayFinish(name: string): boolean {
    const { left } = this.#findFirstUnread(name);
    this.#nonePending[left ? "delete" : "add"](name);
    return !left;
  }

  /** Whether `summary` has anything to report. */
  get reportable(): boolean {
    return this.history.sent.size + this.#nonePending.size > 0;
  }

  /**
   * Returns the field `signals` for the task's completion, and the names of the signals that the completion would drop.
   */
  summary({ submit_time, round }: Json): { signals: Json[]; dropped: string[] } {
    const names = [...new Set([...this.history.sent.keys(), ...this.#nonePending])];
    // Unreceived signals of signal-with-start go to a successor task. If the task has received no signal at all, the
    // signals that came with its submit are left out, so that every chain of successors ends.
    const passesOnAfter = this.#received.size > 0 || round ? "" : sortable(submit_time);
    return {
      signals: names.map((name) => ({ name, count: this.#findFirstUnread(name).count, none_pending: this.#nonePending.has(name) })),
      dropped: names.filter((name) => !this.#nonePending.has(name) && this.#wouldDropSignal(name, passesOnAfter)),
    };
  }

  /**
   * Reports whether the task's success would lose a signal with this name. A signal from signal-with-start is not lost
   * if it came after the time `passesOnAfter`, because the masters pass it on to a successor task.
   */
  #wouldDropSignal(name: string, passesOnAfter: string): boolean {
    for (let index = this.#findFirstUnread(name).count; index < (this.history.sent.get(name) ?? 0); index++) {
      const signal = this.#unreceived(name, index);
      if (signal && !(signal.passes_on && sortable(signal.time) > passesOnAfter)) {
        return true;
      }
    }
    return false;
  }

  /** Returns the signal with this name and index, if it was sent and has been neither received nor skipped. */
  #unreceived(name: string, index: number): Json | undefined {
    const { positions, steps } = this.history;
    const step = steps[positions.get(keyOf({ kind: SIGNAL, name, index })) ?? -1];
    return step && !step.error && !this.#undecodable.has(step) && !this.#isReceived(name, index) ? step : undefined;
  }

  /**
   * Returns the index of the first signal that was neither received nor skipped (`count`), and whether that signal has
   * been sent (`left`).
   */
  #findFirstUnread(name: string): { count: number; left: boolean } {
    const { sent } = this.history;
    let count = this.#received.get(name)?.first ?? 0;
    for (; count < (sent.get(name) ?? 0); count++) {
      if (this.#unreceived(name, count)) {
        return { count, left: true };
      }
    }
    return { count, left: false };
  }
}
