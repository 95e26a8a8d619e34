/**
 * Transfers the blobs of a worker's attempts. It downloads them before a handler runs, and uploads them before a step
 * or a report is sent.
 *
 * Handlers see every value inline, in whichever thread or process they run. An attempt occupies its slot during its
 * transfers, so the number of slots bounds the memory use.
 */

import { Permanent, Refused, Stopped } from "../core/errors.js";
import { pause } from "../core/pause.js";
import { isLarge, missingBlobReference } from "../core/size-limits.js";
import type { Json } from "../core/values.js";
import type { Attempt } from "../handler/attempt.js";
import { type Blob, download, stepBlobs, toBlob, unbundle, upload } from "../transport/blobs.js";
import { REJECTED } from "../workflow/session.js";
import type { Identity } from "./identity.js";
import type { Recorder } from "./recorder.js";
import { failed, released, type Report } from "./report.js";
import type { Table } from "./table.js";

/** After this time without a master, a transfer checks whether its attempt has ended. */
const PATIENCE_SECONDS = 3;
/** The maximum backoff between two tries of a transfer. */
const MAX_BACKOFF_SECONDS = 2;
/** The maximum number of concurrent downloads for one attempt. */
const MAX_CONCURRENT_DOWNLOADS = 4;

/** The location of a value in a message: an object and the name of its field. */
type ValueLocation = [holder: Json, field: "payload" | "result"];

/** The transfers of a worker in one cluster. */
export class Transfers {
  readonly #closed = new AbortController();
  readonly #options = { patience: PATIENCE_SECONDS, signal: this.#closed.signal };
  /** The outcome of each attempt's latest step that has to wait for an upload, by fence. */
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

  /**
   * Downloads the blobs of an assignment, or returns undefined if there are none. If a download fails, the promise
   * resolves with the report to send for the attempt.
   */
  fetch(attempt: Attempt): Promise<Report | undefined> | undefined {
    const { assignment } = attempt;
    if (!assignment.payload_blob && !assignment.steps) {
      return undefined;
    }
    // A handler that has stayed in memory during a suspension already has its input.
    const payload: ValueLocation[] = assignment.resumes ? [] : [[assignment, "payload"]];
    const wanted = [...payload, ...stepBlobs(assignment).map((holder): ValueLocation => [holder, "result"])]
      .filter((place) => missingBlobReference(...place));
    return wanted.length > 0 ? this.#fetch(attempt, wanted) : undefined;
  }

  async #fetch(attempt: Attempt, wanted: ValueLocation[]): Promise<Report | undefined> {
    const fill = async ([holder, field]: ValueLocation): Promise<void> => {
      holder[field] = await this.#retry(attempt.assignment, () =>
        download(this.me.masters, attempt.task, missingBlobReference(holder, field)!, this.#options),
      );
      unbundle(holder);
    };
    try {
      while (wanted.length > 0) {
        await Promise.all(wanted.splice(0, MAX_CONCURRENT_DOWNLOADS).map(fill));
        attempt.stopSignal.throwIfAborted();
      }
      return undefined;
    } catch (e) {
      return failure(attempt, e, "download a large value", false);
    }
  }

  /** Records a step or sends a request like `Recorder.record`, but uploads its large values first. */
  record(step: Json): Promise<string> {
    // The masters must receive the steps in order, so a step waits for the uploads of earlier steps.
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
      const small = await this.#uploadLargeValues(step).finally(() => earlier);
      return this.#closed.signal.aborted && !step.ask ? "STEP_VOID" : await this.recorder.record(small);
    } catch (e) {
      const { message } = e as Error;
      if (e instanceof Stopped) {
        return step.ask ? JSON.stringify({ outcome: "STEP_VOID" }) : "STEP_VOID";
      }
      return step.ask ? JSON.stringify({ refused: message, permanent: true }) : REJECTED + message;
    }
  }

  /**
   * Uploads the large values of a report, or returns undefined if there are none. The promise resolves with the report
   * to send instead.
   */
  shrink(attempt: Attempt, report: Report): Promise<Report> | undefined {
    return largeValues(report.body).length > 0 ? this.#report(attempt, report) : undefined;
  }

  async #report(attempt: Attempt, report: Report): Promise<Report> {
    try {
      return { to: report.to, body: await this.#uploadLargeValues(report.body) };
    } catch (e) {
      attempt.kept?.drop();
      return failure(attempt, e, "upload a large value", e instanceof Permanent);
    }
  }

  /**
   * Uploads the large values of a message, and returns a copy that has blob references in their place. The original is
   * not changed, because a later attempt may have to send it again, with its own uploads.
   */
  async #uploadLargeValues(message: Json): Promise<Json> {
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

  /**
   * Uploads a blob, and pauses the attempt's local timeout meanwhile. The masters decide about the timeout instead,
   * because they may extend an attempt that waits for blob space. Otherwise they stop the attempt when it times out.
   */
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

  /**
   * Retries a transfer through outages, proxy errors and a full cluster. Throws Stopped when the attempt has ended, and
   * Permanent if the masters reject the transfer.
   */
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
      await pause(Math.min(0.05 * 2 ** tries, MAX_BACKOFF_SECONDS), this.#closed.signal);
    }
  }
}

/**
 * Returns the locations of the values that may have to be blobs, in a step, a report or a request that starts waits.
 */
function largeValues(message: Json): ValueLocation[] {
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
