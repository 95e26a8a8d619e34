/** Calls to whichever master answers. */

import { type NoMaster, Refused } from "../core/errors.js";
import { notice, withWarnings } from "../core/log.js";
import { now, type Signal } from "../core/pause.js";
import type { Json } from "../core/values.js";
import { Local } from "./connection-pool.js";
import { Search } from "./failover.js";
import type { Waiting } from "./liveness.js";
import type { Roster } from "./members.js";
import { type CallNumber, Numbers } from "./numbers.js";
import { Proof } from "./proof.js";
import { isBlocked, isFromMaster } from "./proxy-responses.js";
import { Watcher } from "./result-stream.js";
import { type Address, addressesOf, type Settings } from "./settings.js";
import { Submitter } from "./submit-batcher.js";
import { type CallOptions, Limit } from "./timeouts.js";
import { Turns } from "./turns.js";
import { isTooOld, STATUS_PATH } from "./version-check.js";
import type { WebSocket } from "./websocket.js";
import { type Answer, Lost } from "./wire.js";

const ANSWER_TIME = 10; // seconds for an answer, besides what the call itself waits
const MOST_CALLS = 64; // at once; and as many that wait for the end of something
const MOST_TRANSFERS = 8; // of blobs at once
const TRANSFER_TIME = 60; // seconds, in which the buffers on the way drain and a majority stores a blob
const HANDSHAKE_TIME = 4; // seconds for a WebSocket to open, because a proxy may have chosen a silent master
const PROBE_TIME = 1; // seconds
const PATIENT = 10; // seconds. A call with less patience soon throws NoMaster, which a worker logs.
const MAX_RENEWALS = 3; // of the client id, for one call

// Seconds that a master waits before it says that nothing has changed.
/** @internal */
export const LONG_WAIT = 10; // Envoy, by default, ends a request after 15
const SHORT_WAIT = 1; // when many calls wait, so that they can take turns
const CROWDED_WAIT = 0.1; // when others wait for their turn
const NO_WAIT = 0.001; // for a long poll that is to return immediately

/**
 * Sends calls to any master, and to the next one when that is gone.
 *
 * Everything is safe to repeat: changes have a number, and what workers send has a sequence or a
 * fence.
 */
export class Masters {
  readonly #proof: Proof;
  readonly #addresses: Address[];
  #local: Local;
  readonly #calls = new Turns(MOST_CALLS, (limit) => this.late(limit));
  readonly #transfers = new Turns(MOST_TRANSFERS, (limit) => this.late(limit));
  readonly #waits = new Turns(MOST_CALLS, (limit) => this.late(limit));
  readonly #firstWaits = new Turns(MOST_CALLS, (limit) => this.late(limit));
  /** @internal */
  readonly submitter = new Submitter(this);
  #watcher = new Watcher(this);

  constructor(
    settings: Settings,
    readonly patience = 60,
    /** Its name in the map of clusters. */
    readonly cluster = "",
  ) {
    this.#proof = new Proof(settings);
    this.#addresses = addressesOf(settings);
    this.#local = new Local(this.#addresses, this.#proof);
  }

  /** What this client has in this process. A process that starts from a snapshot of another gets its own. */
  get #here(): Local {
    if (this.#local.pid !== process.pid) {
      const { roster } = this.#local;
      this.#local = new Local(this.#addresses, this.#proof);
      this.#local.adopt(roster);
      this.#watcher = new Watcher(this);
    }
    return this.#local;
  }

  /** @internal The master that the next call goes to. */
  get at(): number {
    return this.#here.liveness.preferred;
  }

  /** @internal The members that the cluster has named. */
  get roster(): Roster {
    return this.#here.roster;
  }

  /** @internal */
  set roster(roster: Roster) {
    this.#here.adopt(roster);
  }

  /** @internal */
  get settings(): Settings {
    return this.#proof.settings;
  }

  /** @internal */
  get watcher(): Watcher {
    void this.#here; // replaces the watcher in a clone of the process
    return this.#watcher;
  }

  /** @internal Why no master answers, if that is so. */
  get trouble(): string {
    return this.#here.trouble;
  }

  /** @internal The rejection of the JWT, while calls wait for a new one. */
  get expired(): Refused | undefined {
    return this.#here.expired;
  }

  /** @internal Returns the limit of a call that begins now. */
  limit(options: CallOptions): Limit {
    return options.limit ?? new Limit(options, options.patience === undefined ? this.patience : Infinity);
  }

  /** @internal Returns the error of a call whose time is over while it waits for others. */
  late({ seconds }: Limit, maybe = false): NoMaster | Refused {
    const why = this.trouble || `${this.#here.wires[this.at]!.address.text}: no answer within ${seconds} s`;
    return this.#here.late(why, maybe);
  }

  /** Closes the connections that nobody uses. Later calls open new ones. */
  close(): void {
    this.watcher.close();
    this.#here.close();
  }

  /** Reads something. */
  async get(path: string, options: CallOptions = {}): Promise<Json> {
    const limit = this.limit(options);
    return (await this.#calls.take(limit, () => this.#send("GET", path, undefined, options, limit))).json();
  }

  /** Changes something, once, however often the request has to be sent. */
  async change(method: string, path: string, body?: unknown, options: CallOptions = {}): Promise<Json> {
    const limit = this.limit(options);
    return this.#calls.take(limit, async () => {
      for (let renewals = 0; ; renewals++) {
        const here = this.#here;
        const numbers = here.numbers.expired ? (here.numbers = new Numbers()) : here.numbers;
        const number = numbers.begin();
        let answer: Answer | undefined;
        try {
          answer = await this.#send(method, path, body, options, limit, number);
          const warning = options.warnsInHeader && answer.headers["taskraft-warning"];
          if (warning) {
            notice(String(warning));
          }
          return withWarnings(answer.json());
        } catch (e) {
          const reason = e instanceof Refused ? e.reason : "";
          // Both show a clone of this process, such as a restored VM, that uses the same id.
          if ((reason === "CALL_ID_REUSED" || reason === "CALL_FORGOTTEN") && here.numbers === numbers) {
            here.numbers = new Numbers(); // calls that are under way keep the old id
          }
          // Only the first guarantees that no attempt of this call was carried out.
          if (reason !== "CALL_ID_REUSED" || renewals === MAX_RENEWALS) {
            throw e;
          }
        } finally {
          number.end(answer !== undefined);
        }
      }
    });
  }

  /**
   * Waits for a change. The path is made for the seconds that the master is to wait. The `first` wait for
   * something does not queue behind those that have waited for long.
   */
  async wait(path: (wait: string) => string, most = Infinity, signal?: AbortSignal, first = false): Promise<Json> {
    const turns = first ? this.#firstWaits : this.#waits;
    const queued = new Limit({ signal }, Math.max(this.patience, 2 * LONG_WAIT + ANSWER_TIME));
    return turns.take(queued, async () => {
      const few = !first && turns.taken <= MOST_CALLS / 2;
      const wait = Math.min(most, turns.crowded ? CROWDED_WAIT : few ? LONG_WAIT : SHORT_WAIT);
      const options = { wait, patience: Math.min(most, this.patience) };
      return this.poll(path, options, queued);
    });
  }

  /** @internal Makes one long poll, which waits for `options.wait` at most. It does not queue behind others. */
  async poll(path: (wait: string) => string, options: CallOptions, limit: Limit): Promise<Json> {
    return (await this.#send("GET", path, undefined, options, limit)).json();
  }

  /** @internal Uploads a blob, or downloads one if there is no `data`. */
  async transfer(path: string, data: Buffer | undefined, options: CallOptions): Promise<Buffer> {
    const limit = this.limit(options);
    const how = { ...options, transfers: true, answerTime: TRANSFER_TIME, contentType: "application/octet-stream" };
    return (await this.#transfers.take(limit, () => this.#send(data ? "POST" : "GET", path, data, how, limit))).data;
  }

  /** @internal Opens a stream, at the leader if possible. undefined: the master, or a proxy before it, has none. */
  async socket(path: string, options: CallOptions): Promise<WebSocket | undefined> {
    for (let moved = false; ; moved = true) {
      let answer: Answer;
      try {
        answer = await this.call("GET", path, undefined, { ...options, upgrades: true, answerTime: HANDSHAKE_TIME });
      } catch (e) {
        if (e instanceof Refused && !(e.status === 401 && e.reason) && !isTooOld(e)) {
          return undefined;
        }
        throw e;
      }
      const { upgraded, at } = answer;
      if (!upgraded || moved || this.#here.liveness.preferred === at) {
        return upgraded && Object.assign(upgraded, { at, attend: () => this.attend(at) });
      }
      upgraded.close();
    }
  }

  /** @internal Has the master of a stream probed while it is silent. */
  attend(at: number): Waiting {
    return this.#here.liveness.begin(at, true);
  }

  /** @internal Turns to another master, because a stream of this one has broken. */
  leave(at: number): void {
    const { liveness } = this.#here;
    liveness.turnRoute(at);
    if (liveness.preferred === at) {
      liveness.preferred = liveness.after(at)[0]!;
    }
  }

  /**
   * Sends a request until a master has answered it. A refusal is thrown as Refused. `number` is for callers
   * that count their own calls; `change` does that for you.
   */
  async call(
    method: string,
    path: string,
    body?: unknown,
    options: CallOptions = {},
    number = 0,
  ): Promise<Answer> {
    const numbered = number ? this.#here.numbers.begin(number) : undefined;
    try {
      const limit = options.limit ?? new Limit(options, Infinity);
      return await this.#send(method, path, body, options, limit, numbered);
    } finally {
      numbered?.end(false);
    }
  }

  /** Tries once whether a master answers. Local notes the result. */
  async #probe(signal: Signal | undefined): Promise<void> {
    const options = { patience: 0, answerTime: PROBE_TIME };
    await this.#send("GET", "/livez", undefined, options, new Limit({ signal }, Infinity)).catch(() => undefined);
  }

  /**
   * A body that is a function is made again for each try, as long as no earlier one may have been carried out.
   *
   * A path that is a function belongs to a long poll, which is retried without waiting. A proxy that cuts every long
   * poll short is therefore not mistaken for an outage.
   */
  async #send(
    method: string,
    path: string | ((wait: string) => string),
    body: unknown,
    options: CallOptions,
    limit: Limit,
    number?: CallNumber,
  ): Promise<Answer> {
    let { wait = 0 } = options;
    const { answerTime = ANSWER_TIME, contentType = "application/json", streams, upgrades = false, outcome = { maybe: false } } = options;
    const { signal } = limit;
    const headers: Record<string, string> = { "Content-Type": contentType, Accept: "application/json", "Taskraft-Blobs": "1" };
    let text = body === undefined || typeof body === "string" || (options.transfers && Buffer.isBuffer(body)) ? body : JSON.stringify(body);
    const here = this.#here;
    const { versionCheck } = here;
    // A stated timeout takes the place of the client's patience.
    const patience = options.patience ?? (limit.seconds < Infinity ? Infinity : this.patience);
    const search = new Search(here, patience, signal, limit.end, outcome, options.warns ?? patience >= PATIENT);
    let cuts = 0;
    for (;;) {
      signal?.throwIfAborted();
      const sent = now();
      if (sent >= limit.end) {
        throw this.late(limit, search.maybe);
      }
      if (typeof body === "function" && !search.maybe) {
        text = body();
      }
      if (!search.unsent && typeof path === "function") {
        wait = Math.min(wait, NO_WAIT);
      }
      const target = typeof path === "function" ? path(`${wait.toFixed(3)}s`) : path;
      const token = this.#proof.token();
      if (token) {
        headers.Authorization = `Bearer ${token}`;
      }
      Object.assign(headers, number?.headers(search.maybe));
      headers["Taskraft-Route"] = here.liveness.route(search.at);
      const waiting = here.liveness.begin(search.at, wait > 0, cuts);
      const seconds = Math.min(wait + answerTime, limit.end - now());
      const moved = (): number => {
        waiting.heard();
        limit.renew(now());
        search.end = limit.seconds < Infinity ? limit.end : search.end;
        return Math.min(answerTime, limit.end - now());
      };
      let answer: Answer;
      let isStatus = false; // the answer is to the version check
      try {
        const what = { method, path: target, headers, body: text, seconds, signal, left: waiting.left, streams, upgrades, moved: options.transfers ? moved : undefined };
        const wire = here.wires[search.at]!;
        const status = versionCheck.passed || target === "/livez" ? undefined : await versionCheck.readStatus(wire, what);
        // If a proxy has a rule against the status, the call goes without the check.
        if (status && !isBlocked(status, STATUS_PATH)) {
          isStatus = true;
          answer = status;
        } else {
          search.unsent = false;
          outcome.maybe = true; // while it is under way
          answer = await wire.exchange(what);
        }
        waiting.end(true);
      } catch (e) {
        waiting.end(false);
        if (!(e instanceof Lost)) {
          throw e;
        }
        cuts += Number(waiting.left.aborted);
        await search.lost(e);
        continue;
      }
      if (!isFromMaster(answer, isStatus ? STATUS_PATH : target)) {
        answer.stream?.destroy();
        here.wires[search.at]!.close(); // a new connection may reach another instance of the proxy
        const hasNewToken = answer.status === 401 && this.#proof.replace(token, false); // a proxy may check tokens too
        if (!hasNewToken) {
          await search.intercepted(answer, upgrades && !isStatus, () => this.#probe(signal));
        }
        continue;
      }
      here.heard(search.at, answer, sent);
      if (answer.status < 300) {
        answer.at = search.at;
        here.answered(answer);
        this.#proof.accepted = token;
        if (isStatus) {
          versionCheck.verify(answer);
        }
        versionCheck.passed ||= target !== "/livez";
        if (isStatus && target !== STATUS_PATH) {
          continue;
        }
        return answer;
      }
      if (answer.status === 401 && this.#proof.replace(token, answer.data.includes('"TOKEN_EXPIRED"'))) {
        continue;
      }
      await search.refused(answer);
    }
  }
}
