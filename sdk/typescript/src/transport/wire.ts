/** Requests to one master, over connections that are kept. */

import type { ClientRequest, IncomingHttpHeaders, IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Readable } from "node:stream";
import { setImmediate } from "node:timers";

import type WsClient from "ws";

import { Refused } from "../core/errors.js";
import { http } from "../core/http.js";
import { after, now, onAbort, type Signal } from "../core/pause.js";
import type { Json } from "../core/values.js";
import loadWs from "./load-ws.cjs";
import { openSocket, Pool, type PoolRequestArgs } from "./master-connections.js";
import type { Proof } from "./proof.js";
import type { Address } from "./settings.js";
import { WebSocket } from "./websocket.js";

const MAX_HEAD = 64 << 10; // bytes of the headers of a response
const MAX_MESSAGE = 256 << 20; // bytes of a WebSocket message
const SLICE = 64 << 10; // bytes of a blob that are written at once
const MOVING = 1; // seconds after its last progress for which a transfer stays at its master

/** What a master has said. */
export class Answer {
  /** @internal The body of a response that streams. Destroy it to close the connection. */
  stream?: Readable;
  /** @internal The open WebSocket, after the status 101. */
  upgraded?: WebSocket;
  /** @internal Which master has answered. */
  at = 0;

  constructor(
    readonly status: number,
    readonly headers: IncomingHttpHeaders,
    readonly data: Buffer,
  ) {}

  /** The body as an object. If it is none, a proxy has answered with a page of its own, and the error is Refused. */
  json(): Json {
    try {
      const body: unknown = this.data.length > 0 ? JSON.parse(this.data.toString()) : {};
      if (typeof body === "object" && body !== null && !Array.isArray(body)) {
        return body;
      }
    } catch {
      // It is no JSON.
    }
    throw new Refused(this.status, { detail: `a proxy or another server has answered: HTTP status ${this.status}, and no JSON object` });
  }
}

/** @internal A request that got no answer. */
export class Lost extends Error {
  constructor(
    override readonly cause: Error,
    /** The request was sent, so it may have been carried out. */
    readonly sent: boolean,
    /** The connection had been idle: the master may have closed it long ago. */
    readonly stale: boolean,
  ) {
    super(explain(cause));
  }
}

/** Says what is wrong at an address. */
function explain(error: NodeJS.ErrnoException): string {
  const { code = "", message, name } = error;
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER" || message.includes("wrong version number")) {
    return "speaks plain text, but https, a token or a certificate asks for TLS";
  }
  if (code.startsWith("HPE_")) {
    return "does not respond with HTTP: is it a master's HTTP port?";
  }
  if (code === "ECONNRESET" || code === "EPIPE") {
    return "closes the connection without an answer: is it a master's HTTP port?";
  }
  return message || code || name;
}

/** @internal A request, and how long its answer may take. */
export interface Exchange {
  method: string;
  path: string;
  headers: Record<string, string>;
  body: string | Buffer | undefined;
  seconds: number;
  signal: Signal | undefined;
  /** Fires when the master was found silent: the request is then Lost. */
  left?: Signal | undefined;
  /** A response with the status 200 is returned as soon as it begins, with `stream`. */
  streams?: boolean | undefined;
  /** The request opens a WebSocket. */
  upgrades?: boolean | undefined;
  /** Is called when a part of either body has passed, and returns the seconds for the next. */
  moved?: (() => number) | undefined;
}

/** @internal The connections to one master. */
export class Wire {
  /** Host and port, as in a URL. */
  readonly authority: string;
  /** The cluster id that a learned address must report on each connection before it gets a request. */
  wantCluster = "";
  readonly #hostHeader: string;
  #pool: Pool | undefined;

  constructor(
    readonly address: Address,
    readonly proof: Proof,
  ) {
    this.authority = address.text.split("/")[2]!;
    this.#hostHeader = this.authority.replace(address.tls ? /:443$/ : /:80$/, "");
  }

  /** Closes the connections that nobody uses. */
  close(): void {
    this.#pool?.closeIdle();
  }

  /** Sends a request and returns its answer. Throws Lost, or what the signal says. */
  exchange(what: Exchange): Promise<Answer> {
    const { seconds, signal, left } = what;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (/[^!-~]/.test(what.path)) {
        throw new TypeError(`the path ${JSON.stringify(what.path)} has characters that must be escaped`);
      }
      const pool = this.#currentPool();
      let connecting: AbortController | undefined; // set until a new connection is ready for the request
      let isReused = true; // the pool has had an idle connection
      let over = false;
      const end = (): void => {
        over = true;
        undo.forEach((one) => one());
      };
      const fail = (e: Error, timedOut = false): void => {
        if (!over) {
          end();
          const lost = new Lost(e, !connecting, isReused && !timedOut);
          connecting?.abort();
          request.destroy();
          reject(signal?.aborted ? signal.reason : lost);
        }
      };
      const finish = (answer: Answer): void => {
        end();
        resolve(answer);
      };
      // After the event loop was blocked, timers run before the answer that has arrived meanwhile is read.
      const arm = (time: number): (() => void) => after(time, () => setImmediate(() => fail(new Error(`no answer within ${time.toFixed(1)} s`), true)));
      let movedAt = -Infinity;
      const moved = (): void => {
        if (what.moved && !over) {
          undo[0]!();
          undo[0] = arm(what.moved());
          movedAt = now();
        }
      };
      const dial = async (): Promise<Socket> => {
        isReused = false;
        connecting = new AbortController();
        const socket = await openSocket(this.address, pool.trust, connecting.signal);
        if (pool.cluster) {
          await this.#checkCluster(socket, pool.cluster, what, connecting.signal, finish);
        }
        connecting = undefined;
        return socket;
      };
      const listener = { finish, fail, moved };
      const request = what.upgrades ? this.#upgrade(what, { agent: pool, dial }, listener) : this.#send(what, { agent: pool, dial }, listener);
      const undo = [
        arm(seconds),
        onAbort(left, () => now() - movedAt > MOVING && fail(new Error("does not answer"), true)), // a transfer can delay probes
        onAbort(signal, () => fail(new Error("nobody waits for the answer"))),
      ];
    });
  }

  /** Returns the pool, which is replaced when the certificates or the wanted cluster have changed. */
  #currentPool(): Pool {
    const trust = this.address.tls ? this.proof.trust : undefined;
    if (!this.#pool || this.#pool.trust !== trust || this.#pool.cluster !== this.wantCluster) {
      this.#pool?.retire();
      this.#pool = new Pool(trust, this.wantCluster);
    }
    return this.#pool;
  }

  /** Closes a new connection and throws, unless a member of `cluster` answers on it. `rejected` gets a rejection of the token. */
  async #checkCluster(socket: Socket, cluster: string, what: Exchange, signal: AbortSignal, rejected: (answer: Answer) => void): Promise<void> {
    const { Authorization } = what.headers;
    const headers: Record<string, string> = Authorization ? { Authorization } : {};
    const status = { ...what, method: "GET", path: "/v1/cluster/status", headers, body: undefined, streams: false };
    // Node keeps a connection open only for an agent. This one serves a single request, and then gives the connection up.
    const connection = { agent: new Pool(undefined, ""), dial: async () => socket, signal };
    try {
      const answer = await new Promise<Answer>((resolve, fail) => {
        const finish = (received: Answer): void => {
          socket.emit("agentRemove");
          request.on("close", () => resolve(received));
        };
        const request = this.#send(status, connection, { finish, fail, moved: () => undefined });
      });
      if (answer.status === 401 && Authorization) {
        rejected(answer);
        throw new Error("rejects the token");
      }
      if (answer.headers["taskraft-cluster"] !== cluster) {
        throw new Error("is not a member of this cluster");
      }
    } catch (e) {
      socket.destroy();
      throw e;
    }
  }

  #send(what: Exchange, connection: PoolRequestArgs, listener: Listener): ClientRequest {
    const { method, body } = what;
    // Node writes a list of headers faster than an object, which it first copies.
    const headers = ["Host", this.#hostHeader];
    for (const name in what.headers) {
      headers.push(name, what.headers[name]!);
    }
    if (body !== undefined || method !== "GET") {
      headers.push("Content-Length", String(Buffer.byteLength(body ?? "")));
    }
    const path = (this.address.prefix ?? "") + what.path;
    // Tracing libraries patch http.request, and would record a span for every heartbeat and probe.
    const request = new http.ClientRequest({ method, path, headers, maxHeaderSize: MAX_HEAD, ...connection });
    request.on("error", listener.fail);
    request.on("response", (response) => {
      readResponse(response, what.streams, listener);
      if (!request.writableEnded) {
        response.on("end", () => request.destroy()); // an upload was answered early
      }
    });
    if (typeof body === "object") {
      writeSlices(request, body, listener.moved);
    } else {
      request.end(body);
    }
    return request;
  }

  /** Starts the handshake of a WebSocket. */
  #upgrade(what: Exchange, connection: PoolRequestArgs, listener: Listener): { destroy(): void } {
    const Client = loadWs() as typeof WsClient;
    const url = `ws://${this.authority}${this.address.prefix ?? ""}${what.path}`; // the connection decides about TLS
    const headers = { Host: this.#hostHeader, ...what.headers };
    const limits = { maxHeaderSize: MAX_HEAD, maxPayload: MAX_MESSAGE };
    const options = { ...connection, ...limits, headers, perMessageDeflate: false, skipUTF8Validation: true };
    const client = new Client(url, options);
    client.on("error", listener.fail);
    client.on("unexpected-response", (_, response) => {
      readResponse(response, false, listener);
      response.on("end", () => client.terminate());
    });
    client.on("upgrade", ({ headers, socket }) => {
      client.on("open", () => listener.finish(Object.assign(new Answer(101, headers, Buffer.alloc(0)), { upgraded: new WebSocket(client, socket) })));
    });
    return { destroy: () => client.terminate() };
  }
}

/** Receives the outcome of a request, and the progress of its bodies. */
interface Listener {
  finish: (answer: Answer) => void;
  fail: (error: Error) => void;
  moved: () => void;
}

/** Reads the whole body of a response. With `streams`, the caller reads the body of a response with the status 200. */
function readResponse(response: IncomingMessage, streams: boolean | undefined, { finish, fail, moved }: Listener): void {
  const { statusCode = 0, headers } = response;
  response.on("error", fail);
  if (streams && statusCode === 200) {
    finish(Object.assign(new Answer(statusCode, headers, Buffer.alloc(0)), { stream: response }));
    return;
  }
  const parts: Buffer[] = [];
  response.on("data", (data: Buffer) => {
    parts.push(data);
    moved();
  });
  response.on("end", () => finish(new Answer(statusCode, headers, parts.length === 1 ? parts[0]! : Buffer.concat(parts))));
}

/** Writes a body in parts, so that its progress shows. */
function writeSlices(request: ClientRequest, rest: Buffer, moved: () => void): void {
  if (rest.length <= SLICE) {
    request.end(rest);
    return;
  }
  request.write(rest.subarray(0, SLICE), (error) => {
    if (!error && !request.destroyed) {
      moved();
      writeSlices(request, rest.subarray(SLICE), moved);
    }
  });
}
