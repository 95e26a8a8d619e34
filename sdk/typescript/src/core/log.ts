/** Writes a message for people to standard error. */
export function log(text: string): void {
  console.error(`taskraft: ${text}`);
}

const MAX_WARNINGS = 1000;
const warned = new Set<string>();

/** Emits a process warning of the type TaskraftWarning, once for each key. */
export function warn(text: string, key = text): void {
  if (warned.size < MAX_WARNINGS && !warned.has(key)) {
    warned.add(key);
    process.emitWarning(text, "TaskraftWarning");
  }
}

/** Emits the masters' warnings about a change that they have accepted, and returns their answer. */
export function withWarnings<T extends { warnings?: string[] }>(answer: T): T {
  for (const text of answer.warnings ?? []) {
    warn(text);
  }
  return answer;
}
