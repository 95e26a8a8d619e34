/** For the tests of your program: a real master, running tasks without one, and replaying their histories. */

import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Client } from "./client/client.js";
import { integer, isObject, rule, type Shape, text, requireOptions } from "./core/checks.js";
import { TaskraftError } from "./core/errors.js";
import { now, pause } from "./core/pause.js";
import findBinary from "./testing/binary.cjs";
import { mustBeFree, type Reservation, reservePort } from "./testing/ports.js";
import { reap } from "./testing/reaper.js";
import type { Settings } from "./transport/settings.js";

export { type Inline, inline, type InlineOptions } from "./testing/inline.js";
export { CannotReplay } from "./core/errors.js";
export { replay, type ReplayOptions, type ReplayReport } from "./testing/replay.js";

const START_TIME = 30; // seconds for a master on a busy machine
const PLATFORM = `taskraft-${process.platform}-${process.arch}`;

/** How a master is started. */
export interface MasterOptions {
  /** The binary; default: TASKRAFT_BINARY, then the installed platform package, then `taskraft` in the PATH. */
  program?: string;
  /** The first of its three ports; default: free ones, which stay reserved until close. */
  port?: number;
  /** With it the master speaks TLS, and settings say how it is called. */
  clusterKeyFile?: string;
  settings?: Settings;
}

const MASTER: Shape<MasterOptions> = { program: text, port: integer, clusterKeyFile: text, settings: rule("an object", isObject) };

/** A cluster of one master, as a process of its own on loopback. Its data is gone after close, or when the test crashes. */
export class Master {
  readonly client: Client;
  readonly #directory = mkdtempSync(join(tmpdir(), "taskraft-test-"));
  readonly #reaper = reap({ directory: this.#directory });
  #reserved: readonly Reservation[] = [];
  #process: ChildProcess | undefined;

  private constructor(
    readonly http: string,
    readonly ports: readonly number[],
    readonly options: MasterOptions,
  ) {
    this.client = new Client(options.settings ?? { masters: [http] });
  }

  /** Starts a master and waits until it serves. */
  static async open(options: MasterOptions = {}): Promise<Master> {
    requireOptions("Master.open()", options, MASTER);
    const { port } = options;
    const reserved = port ? [] : [await reservePort(), await reservePort(), await reservePort()];
    const ports = port ? [port, port + 1, port + 2] : reserved.map((r) => r.port);
    const master = new Master(`127.0.0.1:${ports[2]}`, ports, options);
    master.#reserved = reserved;
    try {
      await master.start();
    } catch (e) {
      await master.close();
      throw e;
    }
    return master;
  }

  /** Starts the master again, with the data that it had. */
  async start(): Promise<void> {
    const [grpc, raft, http] = this.ports.map((port) => `127.0.0.1:${port}`);
    const { program = findBinary(), clusterKeyFile } = this.options;
    const flags = ["--name", "n1", "--data-dir", join(this.#directory, "n1"), "--peers", `n1=${raft}`];
    flags.push("--grpc-addr", grpc!, "--raft-addr", raft!, "--http-addr", http!);
    if (clusterKeyFile) {
      flags.push("--cluster-key-file", clusterKeyFile);
    } else if (process.platform !== "linux") {
      flags.push("--same-user=false"); // a master cannot tell users apart there, and would not start
    }
    const log = join(this.#directory, "log");
    const master = await startMaster(program, flags, this.ports, log);
    this.#process = master;
    for (const end = now() + START_TIME; !(await this.#ready()); await pause(0.02)) {
      if (master.exitCode !== null || now() > end) {
        throw new TaskraftError(`the master does not start:\n${readFileSync(log, "utf8").slice(-2000)}`);
      }
    }
  }

  /** Ends the process, to test how a program bears it. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    await endProcess(this.#process, signal);
    this.#process = undefined;
  }

  /** Ends the master and removes its data. */
  async close(): Promise<void> {
    this.client.close();
    await this.stop("SIGKILL");
    this.#reserved.forEach((r) => r.release());
    rmSync(this.#directory, { recursive: true, force: true });
    this.#reaper.dismiss();
  }

  async #ready(): Promise<boolean> {
    try {
      await this.client.masters.call("GET", "/readyz", undefined, { patience: 0 });
      return true;
    } catch {
      return false;
    }
  }
}

/** Starts a master on ports that nobody else uses, such as one of a test that was killed. */
export async function startMaster(
  program: string,
  flags: readonly string[],
  ports: readonly number[],
  log: string,
): Promise<ChildProcess> {
  await Promise.all(ports.map(mustBeFree));
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("TASKRAFT_")));
  const out = openSync(log, "a");
  const master = spawn(program, ["master", ...flags], { env, stdio: ["ignore", out, out] });
  closeSync(out);
  await new Promise<void>((resolve, reject) => {
    master.once("spawn", resolve);
    master.once("error", (e) => reject(new Error(`${e.message}: install the package ${PLATFORM}, or set TASKRAFT_BINARY`)));
  });
  master.once("exit", reap({ pid: master.pid! }).dismiss);
  return master;
}

/** Ends a process and waits until it is gone. */
export async function endProcess(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<void> {
  if (child && child.exitCode === null && child.signalCode === null) {
    const gone = new Promise((resolve) => child.once("exit", resolve));
    child.kill(signal);
    await gone;
  }
}
