import { describe } from "./describe.js";

/** Writes a message for people to standard error. */
export function log(text: string): void {
  console.error(`taskraft: ${text}`);
}

/** Returns a function that calls a program's logger. If the logger fails, the message goes to standard error. */
export function guardLog(write: (text: string) => unknown): (text: string) => void {
  return (text) => {
    const fallBack = (error: unknown): void => {
      notice(`the option log has failed, so its messages go to standard error: ${describe(error)}`, "log");
      log(text);
    };
    try {
      Promise.resolve(write(text)).catch(fallBack);
    } catch (e) {
      fallBack(e);
    }
  };
}

const MAX_WARNINGS = 1000;

/** The keys of the warnings that have been emitted. */
export const warned = new Set<string>();

/** Emits a process warning of the type TaskraftWarning, once for each key. Programs may make these fatal. */
export function warn(text: string, key = text): void {
  emitOnce("TaskraftWarning", text, key);
}

/** Emits a process warning of the type TaskraftNotice, once for each key. It is for what a correct program can cause too. */
export function notice(text: string, key = text): void {
  emitOnce("TaskraftNotice", text, key);
}

function emitOnce(type: string, text: string, key: string): void {
  if (warned.size < MAX_WARNINGS && !warned.has(key)) {
    warned.add(key);
    process.emitWarning(text, type);
  }
}

/** Emits the masters' warnings about a change that they have accepted, and returns their answer. */
export function withWarnings<T extends { warnings?: string[] }>(answer: T): T {
  for (const text of answer.warnings ?? []) {
    notice(text);
  }
  return answer;
}
