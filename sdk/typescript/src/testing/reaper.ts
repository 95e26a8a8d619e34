/** Cleans up after a test process that has crashed or was killed. */

import { spawn } from "node:child_process";

// The reaper's shell script. `read` fails when the pipe closes without a line, which happens however this process
// exits. The sleep gives another reaper time to kill the master that still writes into the directory.
const SCRIPT = 'read -r _ && exit; if [ -n "$1" ]; then kill -9 "$1"; else sleep 1; rm -rf -- "$2"; fi';

/**
 * Starts a helper process that kills `pid`, or else removes `directory`, when this process exits. Call `dismiss` to
 * cancel the cleanup. On Windows, the function does nothing.
 */
export function reap({ pid, directory = "" }: { pid?: number; directory?: string }): { dismiss(): void } {
  if (process.platform === "win32") {
    // On Windows, child processes die with their parent.
    return { dismiss: () => undefined };
  }
  // The reaper is detached, so that a signal to the test's process group does not kill the reaper too.
  const args = ["-c", SCRIPT, "taskraft-reaper", String(pid ?? ""), directory];
  const reaper = spawn("/bin/sh", args, { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  reaper.on("error", () => undefined).unref();
  reaper.stdin.on("error", () => undefined);
  (reaper.stdin as { unref?(): void }).unref?.();
  return { dismiss: () => void reaper.stdin.end("\n") };
}
