/**
 * Controls one isolate from the worker's side. An isolate is a worker thread or a child process that runs one handler
 * at a time, and that the worker can terminate.
 */

import { spawn } from "node:child_process";
import * as threads from "node:worker_threads";

import { describe } from "../core/describe.js";
import { EMBEDDED } from "../core/embedded.js";
import { Stopped } from "../core/errors.js";
import { after, now, onAbort } from "../core/pause.js";
import { decode, type Json } from "../core/values.js";
import type { Attempt, Host } from "../handler/attempt.js";
import { TIMES } from "../workflow/times.js";
import { revive } from "./flat-error.js";
import type { Finished, FromIsolate, ToIsolate } from "./isolated.js";
import { Tree } from "./process-tree.js";

/** The time that a handler gets to react to its stop signal, and that an idle isolate gets to exit. */
const GRACE_SECONDS = 1;

const SERVE = `({ source, module }) => new Function("require", source)(require)("isolation/isolated.js").serve(port, module, (url) => import(url))`;

const BOOT_THREAD = `{
const { parentPort } = require("node:worker_threads");
const port = { send: (message) => parentPort.postMessage(message), receive: (listener) => parentPort.on("message", listener) };
parentPort.once("message", ${SERVE});
}`;

// A CPU-bound handler cannot notice that its worker has died. This script runs in a separate thread of the child
// process, and kills the process tree when the parent is gone.
const ORPHAN_WATCH_SCRIPT = `
const { parent, source } = require("node:worker_threads").workerData;
setInterval(() => {
  if (process.ppid !== parent) {
    const { Tree } = new Function("require", source)(require)("isolation/process-tree.js");
    new Tree(process.pid).kill();
  }
}, 500);`;

// The child process ignores SIGTERM and SIGINT. A service manager sends them to all processes, but only the worker
// decides when a handler has to stop.
const BOOT_PROCESS = `{
const send = process.send.bind(process);
const port = { send: (message) => send(message, () => {}), receive: (listener) => process.on("message", listener) };
process.on("SIGTERM", () => {}).on("SIGINT", () => {}).once("message", ${SERVE}).once("message", ({ parent, source, argv }) => {
  process.argv = argv;
  if (process.platform !== "win32") {
    const { Worker } = require("node:worker_threads");
    new Worker(${JSON.stringify(ORPHAN_WATCH_SCRIPT)}, { eval: true, execArgv: [], env: {}, workerData: { parent, source } });
  }
});
}`;

/**
 * Matches the Node flags that affect how modules load. An isolate must not inherit others, such as --inspect and
 * --test.
 */
const INHERITED_FLAGS = /^(-r|-C|--(require|import|loader|conditions|enable-source-maps|no-(warnings|strip-types|require-module)|(no-)?experimental-(?!test).*?))(=|$)/;

/** The worker's handle on an isolate's thread or process. */
interface Remote {
  send(message: object): void;
  kill(): void;
  /**
   * Reports whether any subprocess that a handler has started is alive. It also records the subprocesses for `kill`.
   */
  hasChildren(): boolean;
}

export class Isolate {
  /** Resolves with the reason when the thread or process has exited. */
  readonly exited: Promise<Error>;
  /** Resolves when the isolate has imported its module, or has failed to import it. */
  readonly started: Promise<void>;
  isStarting = true;
  startError: Error | undefined;
  /** Whether the isolate can run another attempt. */
  usable = true;
  /**
   * The time until which the isolate must stay alive. A handler that was abandoned at a wait may still be working in
   * the isolate, and ask for another step.
   */
  neededUntil = 0;
  readonly #remote: Remote;
  /** The host of each cluster. It is told when an abandoned handler asks for another step or wait. */
  readonly #hosts = new Map<string, Host>();
  /** Whether code left behind by a finished handler has thrown an uncaught error. The isolate is then not reused. */
  #hadStrayError = false;
  #receive: ((message: FromIsolate) => void) | undefined;
  #interrupt: ((why: Error) => void) | undefined;

  /** Starts an isolate that imports the module at the URL `module`. The import may take `startTimeout` seconds. */
  constructor(how: "thread" | "process", module: string, startTimeout: number, log: (text: string) => void) {
    let resolveStarted: () => void;
    this.started = new Promise((resolve) => (resolveStarted = resolve));
    const endStart = (error?: Error): void => {
      if (!this.isStarting) {
        return;
      }
      this.isStarting = false;
      this.startError = error;
      disarm();
      // An isolate that is no longer usable was closed by the worker, so its error is expected.
      if (error && this.usable) {
        log(`cannot start a ${how} for isolated handlers: ${describe(error)}`);
        this.#kill();
      }
      resolveStarted();
    };
    let exit: (why: Error) => void;
    this.exited = new Promise((resolve) => (exit = resolve));
    const gone = (why: Error): void => {
      endStart(why);
      this.usable = false;
      exit(why);
      this.#interrupt?.(why);
    };
    const receive = (message: FromIsolate): void => {
      if (typeof message !== "object" || !message?.fence) {
        // The message is not from the SDK. A handler or a library may use the channel too, as in process.send("ready").
        return;
      }
      if ("started" in message) {
        return endStart(message.error && revive(message.error));
      }
      if ("late" in message) {
        return this.#hosts.get(message.cluster)?.late(message.late);
      }
      if (!("stray" in message)) {
        return this.#receive?.(message);
      }
      log(message.stray);
      this.#hadStrayError = true;
      this.#closeAfterStrayError();
    };
    this.#remote = (how === "thread" ? startThread : startProcess)(receive, gone);
    const disarm = after(startTimeout, () => endStart(new Error(`importing ${module} has not finished in ${Math.round(startTimeout)} s`)));
    this.#remote.send({ source: EMBEDDED, module, parent: process.pid, argv: [process.execPath, "isolate", ...process.argv.slice(2)] });
  }

  /** Runs the handler of an attempt in the isolate. Returns the handler's result, or throws the handler's error. */
  async execute(attempt: Attempt, assignment: Json): Promise<unknown> {
    if (this.isStarting) {
      await this.started;
    }
    if (this.startError) {
      throw this.startError;
    }
    attempt.isolate = this;
    this.#hosts.set(attempt.cluster, attempt.host);
    const { result, error, culprit, park, compensated = false, signals, broken, outputFailure } = await this.#run(attempt, assignment);
    if (outputFailure && attempt.output) {
      attempt.output.failure ||= outputFailure;
      attempt.output.truncated = true;
    }
    if (broken) {
      this.#kill();
    }
    if (park?.suspend) {
      this.neededUntil = now() + TIMES.secondRun;
    }
    attempt.park = park;
    attempt.compensated = compensated;
    attempt.signals = signals;
    if (!error) {
      return decode(result);
    }
    const thrown = revive(error);
    if (culprit) {
      attempt.noteStepError({ name: culprit.name, began: now() - culprit.elapsed }, undefined, thrown);
    }
    if (thrown instanceof Stopped && !compensated) {
      attempt.stop(thrown.why);
    }
    throw thrown;
  }

  /** Asks an idle isolate to exit, and kills the isolate if it has not exited after the grace period. */
  async close(): Promise<void> {
    this.usable = false;
    // Record the subprocesses now, because a detached subprocess cannot be traced after the isolate exits.
    this.#remote.hasChildren();
    this.#send({ exit: true });
    const disarm = after(GRACE_SECONDS, () => this.#kill());
    await this.exited;
    disarm();
  }

  async #run(attempt: Attempt, assignment: Json): Promise<Finished> {
    let disarm = (): void => undefined;
    const ignore = onAbort(attempt.stopSignal, () => {
      // Record the subprocesses now, because the stopping handler may terminate their parents.
      this.#remote.hasChildren();
      this.#send({ stop: attempt.stopReason! });
      disarm = after(GRACE_SECONDS, () => this.#kill());
    });
    try {
      return await new Promise((resolve, reject) => {
        attempt.stopSignal.throwIfAborted();
        this.#interrupt = (why) => {
          if (attempt.output) {
            attempt.output.truncated = true;
          }
          reject(attempt.stopSignal.reason ?? why);
        };
        this.#receive = (message) => message.fence === assignment.fence && this.#handle(attempt, message, resolve);
        this.#send({ run: assignment, cluster: attempt.cluster, level: attempt.host.level ?? 0, watchesIo: attempt.host.watchesIo(attempt) });
      });
    } catch (e) {
      // The isolate has exited, so the error is attributed to the step that was running.
      const interrupted = attempt.oldestStep();
      if (interrupted) {
        attempt.noteStepError(interrupted, undefined, e);
      }
      throw e;
    } finally {
      this.#receive = this.#interrupt = undefined;
      ignore();
      disarm();
      attempt.stopDeferring(); // the isolate may have died in a saga's step
      if (attempt.stopSignal.aborted && this.usable && this.#remote.hasChildren()) {
        // The subprocesses would otherwise continue the work of a stopped task.
        this.#kill();
      }
      this.#closeAfterStrayError();
    }
  }

  /** Closes the isolate if it has had an uncaught error, unless a handler is running in it. */
  #closeAfterStrayError(): void {
    if (this.#hadStrayError && this.usable && !this.#receive) {
      void this.close();
    }
  }

  #handle(attempt: Attempt, message: FromIsolate, finish: (finished: Finished) => void): void {
    if ("finished" in message) {
      finish(message);
    } else if ("record" in message) {
      void attempt.request(message.record).then((outcome) => this.#send({ recorded: message.number, outcome }));
    } else if ("output" in message) {
      const { fence, output, stderr, skipped, credit } = message;
      attempt.teller.write(Buffer.from(output, "base64"), stderr, skipped);
      if (credit) {
        void attempt.drainOutput().then(() => this.#send({ credit, fence }));
      }
    } else if ("log" in message) {
      attempt.host.log(message.log);
    } else if ("step" in message) {
      attempt.host.stepFailed(attempt, message.step, revive(message.error));
    } else if ("running" in message) {
      attempt.noteStep(message.name, message.running);
    } else if ("admit" in message) {
      void Promise.resolve(attempt.admitStep(message.admit)).then(() => this.#send({ recorded: message.number, outcome: "" }));
    } else if ("sagaStepEnded" in message) {
      attempt.endSagaStep();
    } else if ("taskWaits" in message) {
      attempt.countTaskWaits(message.taskWaits);
    } else if ("progress" in message) {
      attempt.teller.progress(message.progress, message.message);
    }
  }

  #send(message: ToIsolate): void {
    this.#remote.send(message);
  }

  #kill(): void {
    this.usable = false;
    this.#remote.kill();
  }
}

function startThread(receive: (message: FromIsolate) => void, gone: (why: Error) => void): Remote {
  const options = { eval: true, execArgv: flags(INHERITED_FLAGS), argv: process.argv.slice(2) };
  // Reflect hides the call from bundlers, which would mistake the source code for a file name.
  const thread: threads.Worker = Reflect.construct(threads.Worker, [BOOT_THREAD, options]);
  let crash: Error | undefined;
  thread.on("message", receive);
  thread.on("error", (cause) => (crash = new Error("the handler's thread has crashed", { cause })));
  thread.on("exit", (status) => gone(crash ?? new Error(`the handler's thread has exited with status ${status}`)));
  return { send: (message) => thread.postMessage(message), kill: () => void thread.terminate(), hasChildren: () => false };
}

/**
 * Starts an isolate as a child process. The process leads its own session, so that the subprocesses of its handlers can
 * be killed with it.
 */
function startProcess(receive: (message: FromIsolate) => void, gone: (why: Error) => void): Remote {
  // On Windows, a child that is not detached dies with its parent.
  const detached = process.platform !== "win32";
  const args = process.versions.deno
    // Deno's flag -e cannot import modules.
    ? ["eval", `const require = (await import("node:module")).createRequire(process.execPath); ${BOOT_PROCESS}`]
    : [...flags(INHERITED_FLAGS), ...flags(/^--max-(old|semi)-space-size(=|$)/), "-e", BOOT_PROCESS];
  const child = spawn(process.execPath, args, { detached, stdio: ["ignore", "inherit", "inherit", "ipc"] });
  let over = false;
  const tree = detached && child.pid ? new Tree(child.pid) : undefined;
  const kill = (): void => {
    if (!over && tree) {
      tree.kill();
    } else if (!over && child.pid) {
      child.kill("SIGKILL");
    }
  };
  const hasChildren = (): boolean => !over && tree !== undefined && tree.members().length > 0;
  child.on("message", receive);
  child.on("error", (cause) => gone(new Error("the handler's process cannot be started", { cause })));
  child.on("exit", (status, signal) => {
    kill();
    over = true;
    gone(new Error(`the handler's process ${signal ? `was killed by ${signal}` : `has exited with status ${status}`}`));
  });
  return { send: (message) => child.connected && child.send(message, () => undefined), kill, hasChildren };
}

/** Returns the Node flags of this process that match `wanted`, together with their values. */
function flags(wanted: RegExp): string[] {
  let taken = false;
  return process.execArgv.filter((word) => (taken = word.startsWith("-") ? wanted.test(word) : taken));
}
