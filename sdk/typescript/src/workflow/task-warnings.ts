/**
 * This module remembers the warnings that this process has given about tasks. Every replay finds the cause of a warning
 * again, and would otherwise repeat the warning.
 */

import type { Json } from "../core/values.js";

/** How many warnings are remembered. Beyond this number, warnings may be repeated. */
const MAX_WARNINGS = 10_000;
const given = new Set<string>();

/** Returns true if the assignment's task has had no warning on `topic` yet, and remembers the topic. */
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
