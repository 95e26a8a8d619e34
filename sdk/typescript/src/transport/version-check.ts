/** Checks before a client's first call that the master is new enough for this SDK. */

import { setImmediate } from "node:timers";

import { Refused } from "../core/errors.js";
import { OLDEST_LEVEL } from "../core/feature.js";
import { after, onAbort, Trigger } from "../core/pause.js";
import { type Answer, type Exchange, Lost, type Wire } from "./wire.js";

/** @internal */
export const STATUS_PATH = "/v1/cluster/status";

/** @internal Returns the error for a master or a cluster below `level`, the oldest level that the caller works with. */
export function tooOld(detail: string, level = OLDEST_LEVEL): Refused {
  return new Refused(409, { reason: "LEVEL_REFUSED", detail, metadata: { oldest_level: String(level) } });
}

/**
 * @internal Reports whether an error comes from `tooOld`. A LEVEL_REFUSED from a master does not count, because it
 * concerns only one feature.
 */
export function isTooOld(error: unknown): boolean {
  return error instanceof Refused && "oldest_level" in error.metadata;
}

/** A request for a master's status, and how many calls wait for it. */
interface StatusRequest {
  readonly answer: Promise<Answer>;
  readonly abandoned: Trigger;
  waiters: number;
}

/**
 * @internal Reads the masters' status until one master has passed the check. Concurrent calls share one request for
 * each master.
 */
export class VersionCheck {
  passed = false;
  readonly #requests = new Map<Wire, StatusRequest>();

  /**
   * Requests a master's status, within the timeout and the signals of `call`. It throws the same errors as
   * `Wire.exchange`.
   */
  async readStatus(wire: Wire, call: Exchange): Promise<Answer> {
    const { seconds, signal, left } = call;
    const request = this.#requests.get(wire) ?? this.#send(wire, call);
    const undo: (() => void)[] = [];
    request.waiters++;
    try {
      return await new Promise<Answer>((resolve, reject) => {
        const giveUp = (why: string): void => reject(new Lost(new Error(why), false, false));
        undo.push(after(seconds, () => setImmediate(() => giveUp(`no answer within ${seconds.toFixed(1)} s`))));
        undo.push(onAbort(left, () => giveUp("does not answer")));
        undo.push(onAbort(signal, () => reject(signal!.reason)));
        request.answer.then(resolve, reject);
      });
    } finally {
      undo.forEach((one) => one());
      // The request is no longer shared, because it may hang, and a retry must not join it.
      if (this.#requests.get(wire) === request) {
        this.#requests.delete(wire);
      }
      request.waiters--;
      if (request.waiters === 0) {
        request.abandoned.abort();
      }
    }
  }

  /**
   * Throws Refused if a master's status shows that the master is too old. Only success is cached, because the master
   * may be upgraded.
   */
  verify(status: Answer): void {
    const { name, version, newest_feature_level = 0 } = status.json();
    if (newest_feature_level < OLDEST_LEVEL) {
      throw tooOld(`master ${name} runs version ${version}, which is too old for this SDK: upgrade the masters first (docs/operate/upgrade.md)`);
    }
    this.passed = true;
  }

  #send(wire: Wire, call: Exchange): StatusRequest {
    const { Authorization, "Taskraft-Route": route = "" } = call.headers;
    const headers = { Accept: "application/json", "Taskraft-Route": route, ...(Authorization && { Authorization }) };
    const abandoned = new Trigger();
    const answer = wire.exchange({ method: "GET", path: STATUS_PATH, headers, body: undefined, seconds: Infinity, signal: abandoned });
    const request = { answer, abandoned, waiters: 0 };
    this.#requests.set(wire, request);
    return request;
  }
}
