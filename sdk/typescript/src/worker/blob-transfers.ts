/**
 * The blobs of a worker's attempts: downloads before a handler runs, and uploads before a step or a report is sent.
 *
 * Handlers see every value inline, in whichever thread or process they run. An attempt keeps its slot during its
 * transfers, so the slots bound the memory.
 */

import { Permanent, Refused, Stopped } from "../core/errors.js";
import { pause } from "../core/pause.js";
import { absent, isLarge } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { type Blob, download, stepBlobs, toBlob, unbundle, upload } from "../transport/blobs.js";
import { REJECTED } from "../workflow/session.js";
import type { Identity } from "./identity.js";
import type { Recorder } from "./recorder.js";
import { failed, released, type Report } from "./report.js";
import type { Table } from "./table.js";

const PATIENCE = 3; // seconds without a master, after which a transfer checks whether its attempt is over
const MAX_PAUSE = 2; // seconds between two tries
const DOWNLOADS = 4; // of one attempt at a time

/** Where a message has a value. */
type Place = [holder: Json, field: "payload" | "result"];

/** The transfers of a worker in one cluster. */
export class Transfers {
  readonly #closed = new AbortController();
  readonly #options = { patience: PATIENCE, signal: this.#closed.signal };
  /** By fence: the answer to the latest step that had to wait for an upload. */
  readonly #uploading = new Map<string, Promise<string>>();

  constructor(
    readonly me: Identity,
    readonly table: Table,
    readonly recorder: Recorder,
  ) {
  }

  close(): void {
    this.#closed.abort();
  }

  /** Downloads the values that an assignment lacks, if there are any. The promise has a report if that fails. */
  fetch(attempt: Attempt): Promise<Report | undefined> | undefined {
    const { assignment } = attempt;
    if (!assignment.payload_blob && !assignment.steps) {
      return undefined;
    }
    const payload: Place[] = assignment.resumes ? [] : [[assignment, "payload"]]; // a kept handler has its input
    const wanted = [...payload, ...stepBlobs(assignment).map((holder): Place => [holder, "result"])].filter((place) => absent(...place));
    return wanted.length > 0 ? this.#fetch(attempt, wanted) : undefined;
  }

  async #fetch(attempt: Attempt, wanted: Place[]): Promise<Report | undefined> {
    const fill = async ([holder, field]: Place): Promise<void> => {
      holder[field] = await this.#retry(attempt.assignment, () => download(this.me.masters, attempt.task, absent(holder, field)!, this.#options));
      unbundle(holder);
    };
    try {
      while (wanted.length > 0) {
        await Promise.all(wanted.splice(0, DOWNLOADS).map(fill));
        attempt.stopSignal.throwIfAborted();
      }
      return undefined;
    } catch (e) {
      return failure(attempt, e, "download a large value", false);
    }
  }

  /** Is Recorder.record for a step or a request that may have large values. */
  record(step: Json): Promise<string> {
    // The masters must get the steps in their order, so a step does not overtake an upload.
    const earlier = step.ask ? undefined : this.#uploading.get(step.fence);
    if (!earlier && largeValues(step).length === 0) {
      return this.recorder.record(step);
    }
    const answer = this.#record(step, earlier);
    if (!step.ask) {
      this.#uploading.set(step.fence, answer);
      void answer.then(() => this.#uploading.get(step.fence) === answer && this.#uploading.delete(step.fence));
    }
    return answer;
  }

  async #record(step: Json, earlier: Promise<string> | undefined): Promise<string> {
    try {
      const small = await this.#shrink(step).finally(() => earlier);
      return this.#closed.signal.aborted && !step.ask ? "STEP_VOID" : await this.recorder.record(small);
    } catch (e) {
      const { message } = e as Error;
      if (e instanceof Stopped) {
        return step.ask ? JSON.stringify({ outcome: "STEP_VOID" }) : "STEP_VOID";
      }
      return step.ask ? JSON.stringify({ refused: message, permanent: true }) : REJECTED + message;
    }
  }

  /** Uploads the large values of a report, if there are any. The promise has the report to send. */
  shrink(attempt: Attempt, report: Report): Promise<Report> | undefined {
    return largeValues(report.body).length > 0 ? this.#report(attempt, report) : undefined;
  }

  async #report(attempt: Attempt, report: Report): Promise<Report> {
    try {
      return { to: report.to, body: await this.#shrink(report.body) };
    } catch (e) {
      attempt.kept?.drop();
      return failure(attempt, e, "upload a large value", e instanceof Permanent);
    }
  }

  /** Returns a copy with references. A later attempt may have to send the original again, with uploads of its own. */
  async #shrink(message: Json): Promise<Json> {
    const { masters } = this.me;
    const small: Json = message.result === undefined ? JSON.parse(JSON.stringify(message)) : { ...message };
    const owner = { task: message.task, fence: message.fence };
    for (const [holder, field] of largeValues(small)) {
      const role = holder.result_blob === "" ? "step" : field;
      const blob = await this.#retry(owner, () => toBlob(masters, role, holder[field], holder.content_type ?? holder.contentType, this.#options));
      holder[`${field}_blob`] = blob?.reference;
      if (blob) {
        holder[field] = undefined;
        await this.#upload(blob, owner);
      }
    }
    return small;
  }

  /** Pauses the attempt's timer. The masters extend an attempt that waits for room, and stop one that they have not extended. */
  async #upload(blob: Blob, owner: Json): Promise<void> {
    const attempt = this.#running(owner.fence) ?? { timerPauses: 0 };
    attempt.timerPauses++;
    try {
      await this.#retry(owner, () => upload(this.me.masters, blob, owner, this.#options));
    } finally {
      attempt.timerPauses--;
    }
  }

  #running(fence: string): Attempt | undefined {
    return this.table.running().find(({ assignment }) => assignment.fence === fence);
  }

  /** Outlasts outages, a proxy's errors and a full cluster. Throws Stopped when the attempt is over, and Permanent for a rejection. */
  async #retry<T>({ task, fence }: Json, transfer: () => Promise<T>): Promise<T> {
    for (let tries = 0; ; tries++) {
      try {
        return await transfer();
      } catch (e) {
        const attempt = this.#running(fence);
        if (!attempt || (attempt.stopReason && attempt.stopReason !== "draining") || (e instanceof Refused && e.reason === "ATTEMPT_ENDED")) {
          throw new Stopped(attempt?.stopReason ?? "lost");
        }
        if (e instanceof Refused && !["", "NO_BLOB"].includes(e.reason) && [400, 403, 404, 413, 422].includes(e.status)) {
          throw new Permanent(e.message);
        }
        if (tries === 0) {
          this.me.log(`task ${task} waits to transfer a large value: ${(e as Error).message}`);
        }
      }
      await pause(Math.min(0.05 * 2 ** tries, MAX_PAUSE), this.#closed.signal);
    }
  }
}

/** Returns the values that may have to be blobs in a step, a report or a request that starts waits. */
function largeValues(message: Json): Place[] {
  const { result, result_blob, restart, park, suspend, start } = message;
  if (!(restart || park || suspend || start)) {
    return result_blob === "" || isLarge(result) ? [[message, "result"]] : [];
  }
  const holders: Json[] = restart ? [restart] : (start ?? suspend?.start ?? [park]).map((one: Json) => one?.call);
  return holders.filter((holder) => isLarge(holder?.payload)).map((holder) => [holder, "payload"]);
}

function failure(attempt: Attempt, error: unknown, doing: string, permanent: boolean): Report {
  const blameless = error instanceof Stopped && (error.why === "draining" || error.why === "lost");
  return blameless ? released(attempt) : failed(attempt, `${doing}: ${(error as Error).message}`, { permanent });
}
