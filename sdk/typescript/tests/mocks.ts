/** HTTP servers that answer what a test says. */

import { spawnSync } from "node:child_process";
import * as http from "node:http";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import { setTimeout } from "node:timers/promises";

import { MOCKS } from "./places.js";

export interface Request {
  method: string;
  path: string;
  headers: http.IncomingHttpHeaders;
  body: string;
  /** The client's port, which identifies the connection. */
  port: number;
}

/** undefined: the connection breaks without an answer. */
export type Said = [status: number, body: object, headers?: http.OutgoingHttpHeaders] | undefined;

let next = 0;

/** A server on loopback. `requests` has what came. */
export class Mock {
  readonly requests: Request[] = [];
  address = "";
  /** Probes of /livez, which are not among the requests. */
  probes = 0;
  /** It answers nothing before this, like a frozen machine. */
  awake: Promise<unknown> = Promise.resolve();
  leaderless = false;
  /** The answer to requests for the cluster's status, which are not among the requests. Without it, they get the test's answer. */
  status: Said = [200, { feature_level: 8, newest_feature_level: 8 }];
  statusReads = 0;
  /** false: like a proxy without a route. */
  passesProbes = true;
  /** Of every response. */
  headers: Record<string, string> = {};
  /** Like a proxy that chooses a frozen master. `dropped` has the paths. */
  drops = (_headers: http.IncomingHttpHeaders): boolean => false;
  readonly dropped: string[] = [];
  readonly #server: http.Server;

  private constructor(answer: (mock: Mock, request: Request) => Said | Promise<Said>, tls?: https.ServerOptions) {
    const handle: http.RequestListener = async (incoming, response) => {
      Object.entries(this.headers).forEach(([name, value]) => response.setHeader(name, value));
      if (this.drops(incoming.headers)) {
        this.dropped.push(incoming.url!);
        return;
      }
      if (incoming.url === "/livez") {
        this.probes++;
        await this.awake;
        response.writeHead(this.passesProbes ? 200 : 404, this.leaderless ? { "Taskraft-Leaderless": "true" } : {}).end("{}");
        return;
      }
      if (incoming.headers.upgrade) {
        await this.awake;
        response.writeHead(404).end(); // like a proxy that passes no WebSockets
        return;
      }
      let body = "";
      for await (const part of incoming) {
        body += part;
      }
      const request = { method: incoming.method!, path: incoming.url!, headers: incoming.headers, body, port: incoming.socket.remotePort! };
      const isStatus = request.path === "/v1/cluster/status";
      if (isStatus) {
        this.statusReads++;
      } else {
        this.requests.push(request);
      }
      await this.awake;
      const said = (isStatus && this.status) || (await answer(this, request));
      if (said) {
        response.writeHead(said[0], said[2]).end(JSON.stringify(said[1]));
      } else {
        incoming.socket.destroy();
      }
    };
    this.#server = tls ? https.createServer(tls, handle) : http.createServer(handle);
  }

  /** Starts a server. Without a port it takes the next one of its file. */
  static async open(
    answer: (mock: Mock, request: Request) => Said | Promise<Said>,
    tls?: https.ServerOptions,
    port = MOCKS + (next++ % 20),
  ): Promise<Mock> {
    const mock = new Mock(answer, tls);
    await new Promise<void>((resolve, reject) => {
      mock.#server.once("error", reject);
      mock.#server.listen(port, "127.0.0.1", resolve);
    });
    mock.address = `127.0.0.1:${(mock.#server.address() as AddressInfo).port}`;
    return mock;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

/** Stands before a real master. The first answer to each kind of change gets lost. */
export async function lossy(master: string, lost: { has(kind: string): boolean; add(kind: string): unknown }): Promise<Mock> {
  const proxy = await Mock.open(async (_, { method, path, headers, body }) => {
    const sent: Record<string, string> = { "Content-Type": String(headers["content-type"]) };
    if (headers["taskraft-call"]) {
      sent["Taskraft-Call"] = String(headers["taskraft-call"]);
      sent["Taskraft-Nonce"] = String(headers["taskraft-nonce"]);
    }
    const answer = await fetch(`http://${master}${path}`, { method, headers: sent, body: body || null }).catch(() => undefined);
    const said = (await answer?.json().catch(() => undefined)) as { assignments?: unknown } | undefined;
    if (!answer || !said) {
      return undefined; // the master is gone, and a proxy may have said so in plain text
    }
    const kind = path.slice(path.lastIndexOf(":") + 1);
    if (method === "POST" && !lost.has(kind) && (kind !== "poll" || said.assignments)) {
      lost.add(kind);
      return undefined;
    }
    return [answer.status, said];
  });
  proxy.status = undefined;
  return proxy;
}

/** Waits until something is true. */
export async function until(true_: () => unknown, what: string, seconds = 30): Promise<void> {
  const end = performance.now() + 1000 * seconds;
  while (!(await true_())) {
    if (performance.now() > end) {
      throw new Error(`not within ${seconds} s: ${what}`);
    }
    await setTimeout(10);
  }
}

/** Reports whether a process runs. One that only waits for its parent to collect it does not. */
export function alive(pid: number): boolean {
  return /^\s*[^Z\s]/.test(spawnSync("ps", ["-o", "stat=", "-p", String(pid)], { encoding: "utf8" }).stdout);
}

/** Returns everything that an iterator yields. */
export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) {
    found.push(item);
  }
  return found;
}

/** Stands before a real master, like a proxy that does not pass WebSockets. */
export function withoutStreams(master: string): Promise<Mock> {
  return lossy(master, { has: () => true, add: () => undefined });
}
