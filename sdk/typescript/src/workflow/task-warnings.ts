/** The warnings that this process has given about tasks, because every replay finds their causes again. */

import type { Json } from "../core/values.js";

const MAX_WARNINGS = 10_000; // beyond them, warnings may be repeated
const given = new Set<string>();

/** Remembers a warning about the task of an assignment, and reports whether it is the first on its topic. */
export function isNewWarning({ task, submit_time }: Json, topic: string): boolean {
  const warning = `${task} ${submit_time} ${topic}`;
  if (given.has(warning)) {
    return false;
  }
  if (given.size >= MAX_WARNINGS) {
    given.clear();
  }
  given.add(warning);
  return true;
}
