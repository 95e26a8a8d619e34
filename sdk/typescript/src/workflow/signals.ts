/** Which wait gets which signal, and which signals are left. */

import { duration, seconds } from "../core/durations.js";
import type { Json } from "../core/values.js";
import { type History, isSignal, keyOf, type Moment, SAGA_WAIT, SIGNAL, sortable } from "./history.js";
import type { Durable } from "./wait.js";

/** What became of a signal's payload. */
export type Decoded = { value: unknown } | { problem: string };

/** @internal A wait for a signal. It gets its index last, so a wait that loses a race leaves the signal to the next one. */
export interface SignalWait {
  readonly name: string;
  readonly timeout: number | undefined;
  readonly promise: Durable<any>;
  readonly made: Moment;
  /** It gets a signal that it cannot decode, instead of skipping it. */
  readonly takesUndecodable: boolean;
  /** The index that it was last paired with. */
  index?: number;
  /** Returns undefined while an asynchronous schema is at work. */
  decode(step: Json): Decoded | undefined;
  /** `skipped` are the signals before it that it could not decode. */
  deliver(step: Json, skipped: Json[]): void;
}

/** @internal What the history has for a SignalWait: a step's position, or the wait to start, or neither as yet. */
export interface Match {
  wait: SignalWait;
  /** Of the signals that it skips, and last its own. */
  indexes: number[];
  position?: number;
  park?: Json;
}

/** @internal The signal waits of one run of a handler. */
export class Signals {
  /** With their ages. A wait that has lost a race is left out until it is awaited again. */
  readonly #waits = new Map<SignalWait, number>();
  #made = 0;
  /** By name: the highest index of a wait that the handler has given up. */
  readonly #abandoned = new Map<string, number>();
  /** By name: the lowest index that was not received, and the higher ones that were. */
  readonly #received = new Map<string, { first: number; later: Set<number> }>();
  readonly #undecodable = new Set<Json>();
  readonly #nonePending = new Set<string>();
  /** By name: how many signals any wait has looked at, for a replay's report. */
  readonly asked = new Map<string, number>();

  constructor(
    readonly history: History,
    readonly changed: () => void,
  ) {}

  add(wait: SignalWait): void {
    const age = this.#made++;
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

  /** Reports whether the history has the signal that a new wait would get, or has a wait for that signal. */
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
      if (this.#has(name, index)) {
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
      const inherited = step.since !== undefined && this.#inherited(wait, step);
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

  /** Returns the seconds of a wait's timeout that had passed when a signal arrived. */
  timeWaited(wait: Pick<SignalWait, "name" | "made">, signal: Json): number {
    return signal.since && !this.#inherited(wait, signal) ? (Date.parse(signal.time) - Date.parse(signal.since)) / 1000 : 0;
  }

  #has(name: string, index: number): boolean {
    const received = this.#received.get(name);
    return received !== undefined && (index < received.first || received.later.has(index));
  }

  /** Reports whether a timer belongs to an earlier wait for the signal, which was given up. */
  #inherited({ name, made }: Pick<SignalWait, "name" | "made">, { since }: Json): boolean {
    return this.#abandoned.has(name) && sortable(since) < this.history.timeOf(made);
  }

  /** Is #inherited for an open timer. Its start alone does not tell, because the race's winner may have arrived before it. */
  #replaces({ wait, park }: Match, timer: Json): boolean {
    const length = timer.until ? (Date.parse(timer.until) - Date.parse(timer.since)) / 1000 : 0;
    return this.#inherited(wait, timer) || Math.abs(length - seconds(park!.patience)) > 0.002;
  }

  /** Reports whether a signal has ended a wait that this run of the handler has yet to make. */
  expects({ name, index = 0, since }: Json, matches: readonly Match[]): boolean {
    const settled = this.#has(name, index) || index <= (this.#abandoned.get(name) ?? -1);
    return since !== undefined && name !== SAGA_WAIT.name && !settled && !matches.some(({ wait }) => wait.name === name);
  }

  /** Gives the handler a signal, or its timeout. */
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

  /** Returns the waits that a suspension starts and cancels. A wait that gets a new timer is in both lists. */
  changes(matches: readonly Match[]): { start: Json[]; cancel: Json[] } {
    const unstarted = new Map(matches.map((match) => [keyOf(match.park!), match]));
    const cancel: Json[] = [];
    for (const [key, timer] of this.history.open) {
      const match = unstarted.get(key);
      if (timer.kind === SIGNAL && this.#abandoned.has(timer.name) && (!match || this.#replaces(match, timer))) {
        cancel.push({ kind: SIGNAL, name: timer.name, index: timer.index });
      } else {
        unstarted.delete(key);
      }
    }
    return { start: [...unstarted.values()].map(({ park }) => park!), cancel };
  }

  /** Returns for each name how many signals the handler has got. */
  received(): Record<string, number> {
    return Object.fromEntries([...this.#received].map(([name, { first }]) => [name, first]));
  }

  /**
   * Returns the signals that the handler has not received. It ignores the names that the handler has not waited for,
   * because new code may have removed them.
   */
  leftBehind(): Json[] {
    return this.history.steps.filter((step) => isSignal(step) && !step.error && this.asked.has(step.name) && !this.#has(step.name, step.index ?? 0));
  }

  /** Reports whether no signal of a name is left. If so, the task succeeds only while that holds. */
  mayFinish(name: string): boolean {
    const { left } = this.#read(name);
    this.#nonePending[left ? "delete" : "add"](name);
    return !left;
  }

  /** Whether `summary` has anything. */
  get reportable(): boolean {
    return this.history.sent.size + this.#nonePending.size > 0;
  }

  /** Returns the `signals` of a completion, and the names of the signals that it would drop. */
  summary({ submit_time, round }: Json): { signals: Json[]; dropped: string[] } {
    const names = [...new Set([...this.history.sent.keys(), ...this.#nonePending])];
    // A task that has received no signal passes on only those that came after its submit.
    const passesOnAfter = this.#received.size > 0 || round ? "" : sortable(submit_time);
    return {
      signals: names.map((name) => ({ name, count: this.#read(name).count, none_pending: this.#nonePending.has(name) })),
      dropped: names.filter((name) => !this.#nonePending.has(name) && this.#dropsAny(name, passesOnAfter)),
    };
  }

  /** Reports whether a success would lose a signal. The masters pass those of signal-with-start on to a successor. */
  #dropsAny(name: string, passesOnAfter: string): boolean {
    for (let index = this.#read(name).count; index < (this.history.sent.get(name) ?? 0); index++) {
      const signal = this.#unreceived(name, index);
      if (signal && !(signal.passes_on && sortable(signal.time) > passesOnAfter)) {
        return true;
      }
    }
    return false;
  }

  /** Returns a signal that was sent, and was neither received nor skipped. */
  #unreceived(name: string, index: number): Json | undefined {
    const { positions, steps } = this.history;
    const step = steps[positions.get(keyOf({ kind: SIGNAL, name, index })) ?? -1];
    return step && !step.error && !this.#undecodable.has(step) && !this.#has(name, index) ? step : undefined;
  }

  /** Returns the index of the first signal that was neither received nor skipped, and whether it has been sent. */
  #read(name: string): { count: number; left: boolean } {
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
