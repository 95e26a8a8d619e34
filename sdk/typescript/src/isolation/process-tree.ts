/** Finds and kills a process together with its descendants. This module does not support Windows. */

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

interface ProcessEntry {
  pid: number;
  /** The ids of the process's parent, process group and session. */
  relatives: number[];
  /** The start time, which distinguishes the process from a later process with the same pid. */
  started: string;
}

/**
 * The processes in the root's session or process group, and their descendants. The tree records every process that it
 * has seen, because a process that has left the session cannot be traced once its parent has exited.
 */
export class Tree {
  readonly #seen = new Map<number, string>();

  /** `leadsGroup` is false for a root that may share the process group of its parent. */
  constructor(
    readonly root: number,
    readonly leadsGroup = true,
  ) {}

  /** Returns the pids of the tree's live processes, without the root. */
  members(): number[] {
    const all = processes();
    const found = new Set([this.root]);
    for (let before = 0; before < found.size; ) {
      before = found.size;
      for (const { pid, relatives, started } of all) {
        if (!found.has(pid) && (relatives.some((one) => found.has(one)) || this.#seen.get(pid) === started)) {
          found.add(pid);
          this.#seen.set(pid, started);
        }
      }
    }
    return [...found].slice(1);
  }

  /**
   * Kills all processes of the tree, the root last. They are stopped with SIGSTOP first, so that none can fork and
   * leave an orphan behind.
   */
  kill(): void {
    const target = this.leadsGroup ? -this.root : this.root;
    if (this.root !== process.pid) {
      sendSignal(target, "SIGSTOP");
    }
    const frozen = new Set<number>();
    for (let round = 0, before = -1; round < 16 && before < frozen.size; round++) {
      before = frozen.size;
      for (const pid of this.members()) {
        frozen.add(pid);
        sendSignal(pid, "SIGSTOP");
      }
    }
    [...frozen, target].forEach((pid) => sendSignal(pid, "SIGKILL"));
  }
}

function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited, or belongs to another user.
  }
}

/** Returns the machine's live processes, or an empty array if they cannot be listed. */
function processes(): ProcessEntry[] {
  try {
    return existsSync("/proc/self/stat") ? readdirSync("/proc").flatMap(fromProc) : fromPs();
  } catch {
    return [];
  }
}

function fromProc(name: string): ProcessEntry[] {
  try {
    const stat = /^\d+$/.test(name) ? readFileSync(`/proc/${name}/stat`, "latin1") : "";
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return stat && fields[0] !== "Z" ? [{ pid: Number(name), relatives: fields.slice(1, 4).map(Number), started: fields[19]! }] : [];
  } catch {
    return []; // the process has exited since the directory was listed
  }
}

function fromPs(): ProcessEntry[] {
  const columns = ["pid=", "ppid=", "pgid=", "stat=", "lstart="].flatMap((column) => ["-o", column]);
  const ps = spawnSync("ps", ["-A", ...columns], { encoding: "utf8" });
  return ps.stdout.split("\n").flatMap((line) => {
    const [pid, parent, group, state, ...started] = line.trim().split(/\s+/);
    const alive = state && !state.startsWith("Z") && Number(pid) !== ps.pid;
    return alive ? [{ pid: Number(pid), relatives: [Number(parent), Number(group)], started: started.join(" ") }] : [];
  });
}
