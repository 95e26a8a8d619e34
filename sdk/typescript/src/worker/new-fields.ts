/** Fields that are only shown to operators, and that masters of earlier versions reject. */

import type { Refused } from "../core/errors.js";
import { now } from "../core/pause.js";
import type { Json } from "../core/values.js";

const PAUSE = 300; // seconds without the fields, after the masters have rejected them

/** Leaves some fields out of the items of a request, for a while after a rejection. */
export class NewFields {
  #pausedUntil = -Infinity;

  constructor(readonly names: readonly string[]) {}

  /** Returns an item as it is to be sent. */
  fit(item: Json): Json {
    return now() >= this.#pausedUntil ? item : Object.fromEntries(Object.entries(item).filter(([name]) => !this.names.includes(name)));
  }

  /** Reports whether the fields may have caused an error. The request is then worth repeating. */
  rejected({ reason }: Refused, sent: Json[]): boolean {
    const rejected = reason === "MALFORMED_REQUEST" && sent.some((item) => this.names.some((name) => item[name] !== undefined));
    if (rejected) {
      this.#pausedUntil = now() + PAUSE;
    }
    return rejected;
  }
}
