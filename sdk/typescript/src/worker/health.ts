/** Defines a worker's liveness and readiness, and serves them over HTTP to health probes. */

import { once } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import { TaskraftError } from "../core/errors.js";
import { http } from "../core/http.js";

/** How long a probe's connection may be idle before it is closed. */
const CLIENT_TIMEOUT_MILLISECONDS = 5000;

/** The result of `worker.health()`. */
export interface Health {
  /** True if at least one slot is not stuck. Liveness never depends on the masters. */
  live: boolean;
  /** True if the worker is attached to a leader, and is neither draining nor shutting down. */
  ready: boolean;
  /** The worker's total number of slots. */
  slots: number;
  /** The number of slots whose handlers were told to stop and have not returned. */
  stuck: number;
}

/** The health check for each URL path. A check returns the reason for its failure, or "" if it passes. */
type Checks = ReadonlyMap<string, () => string>;

/** @internal Parses a health address into its host and port. An undefined host means all interfaces. */
export function parseAddress(address: string): { host: string | undefined; port: number } {
  const match = /^(?:\[([^\]]+)\]|([^:[\]]*)):(\d+)$/.exec(address);
  if (!match || Number(match[3]) > 65535) {
    throw new TypeError(`healthAddr: got "${address}", want HOST:PORT, such as "127.0.0.1:8080" or ":8080"`);
  }
  return { host: match[1] || match[2] || undefined, port: Number(match[3]) };
}

/** @internal An HTTP server that answers health probes until it is closed. */
export class HealthServer {
  /** Resolves when the server is listening, and rejects if the address cannot be bound. */
  readonly listening: Promise<void>;
  #server: Server | undefined;

  constructor(address: string, checks: Checks, log: (text: string) => void) {
    this.listening = this.#listen(parseAddress(address), checks, log).catch((cause: Error) => {
      throw new TaskraftError(`cannot listen on the health address ${address}: ${cause.message}`, { cause });
    });
  }

  /** Stops listening, and closes all connections without waiting for their clients. */
  async close(): Promise<void> {
    await this.listening.catch(() => undefined);
    this.#server?.close();
    this.#server?.closeAllConnections();
  }

  async #listen(where: ReturnType<typeof parseAddress>, checks: Checks, log: (text: string) => void): Promise<void> {
    const server = http.createServer((request, response) => respond(checks, request, response));
    server.timeout = CLIENT_TIMEOUT_MILLISECONDS;
    await once(server.listen(where), "listening");
    server.on("error", (e) => log(`the health server cannot accept a connection: ${e.message}`));
    this.#server = server;
    const { address, port } = server.address() as AddressInfo;
    log(`serving health checks on ${address.includes(":") ? `[${address}]` : address}:${port}`);
  }
}

function respond(checks: Checks, request: IncomingMessage, response: ServerResponse): void {
  const send = (status: number, text: string): void => {
    response.writeHead(status, { "Content-Type": "text/plain; charset=utf-8", Connection: "close" }).end(`${text}\n`);
  };
  const check = checks.get(request.url?.split("?")[0] ?? "");
  if (!check) {
    send(404, "not found");
  } else if (request.method !== "GET" && request.method !== "HEAD") {
    response.setHeader("Allow", "GET, HEAD");
    send(405, "method not allowed");
  } else {
    const problem = check();
    send(problem ? 503 : 200, problem || "ok");
  }
}
