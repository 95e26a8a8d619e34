/** A process with everything that it has started. Not for Windows. */

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";

interface Entry {
  pid: number;
  /** Its parent, process group and session. */
  relatives: number[];
  /** Tells a process from a later one with its pid. */
  started: string;
}

/**
 * The processes in the root's session or process group, and their descendants. It remembers those that it has seen,
 * because a process that has left the session cannot be traced once its parent has exited.
 */
export class Tree {
  readonly #seen = new Map<number, string>();

  /** `leadsGroup` is false for a root that may share the process group of its parent. */
  constructor(
    readonly root: number,
    readonly leadsGroup = true,
  ) {}

  /** Returns the pids of those that are alive, without the root. */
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

  /** Kills all, the root last. They are frozen first, so that none can fork and leave an orphan behind. */
  kill(): void {
    const target = this.leadsGroup ? -this.root : this.root;
    if (this.root !== process.pid) {
      send(target, "SIGSTOP");
    }
    const frozen = new Set<number>();
    for (let round = 0, before = -1; round < 16 && before < frozen.size; round++) {
      before = frozen.size;
      for (const pid of this.members()) {
        frozen.add(pid);
        send(pid, "SIGSTOP");
      }
    }
    [...frozen, target].forEach((pid) => send(pid, "SIGKILL"));
  }
}

function send(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has exited, or belongs to another user.
  }
}

/** Returns the processes of the machine that have not exited, as far as they can be listed. */
function processes(): Entry[] {
  try {
    return existsSync("/proc/self/stat") ? readdirSync("/proc").flatMap(fromProc) : fromPs();
  } catch {
    return [];
  }
}

function fromProc(name: string): Entry[] {
  try {
    const stat = /^\d+$/.test(name) ? readFileSync(`/proc/${name}/stat`, "latin1") : "";
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return stat && fields[0] !== "Z" ? [{ pid: Number(name), relatives: fields.slice(1, 4).map(Number), started: fields[19]! }] : [];
  } catch {
    return []; // it has exited meanwhile
  }
}

function fromPs(): Entry[] {
  const columns = ["pid=", "ppid=", "pgid=", "stat=", "lstart="].flatMap((column) => ["-o", column]);
  const ps = spawnSync("ps", ["-A", ...columns], { encoding: "utf8" });
  return ps.stdout.split("\n").flatMap((line) => {
    const [pid, parent, group, state, ...started] = line.trim().split(/\s+/);
    const alive = state && !state.startsWith("Z") && Number(pid) !== ps.pid;
    return alive ? [{ pid: Number(pid), relatives: [Number(parent), Number(group)], started: started.join(" ") }] : [];
  });
}
