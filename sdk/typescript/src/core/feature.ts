/** The lowest feature level that this SDK works with. */
export const OLDEST_LEVEL = 7;

/** The feature level from which workers report hung handlers and blocked event loops, and a late success counts. */
export const SUPERVISION = 8;

/**
 * The feature level from which a declared schedule belongs to its queue, and has an owner even without an application.
 */
export const DECLARATIONS = 8;

/** The feature level from which a handler can queue a follow-up task (a successor) under its own task's unique key. */
export const SUCCESSORS = 8;

/** The feature level from which a saga compensates when its task is cancelled or passes its deadline. */
export const COMPENSATIONS = 8;

/** The feature level from which a worker can limit a kind of task, and its own slots for a queue. */
export const WORKER_LIMITS = 8;

/** The feature level from which a task can be looked up by its request id. */
export const REQUEST_ID_LOOKUP = 8;

/** Returns the message for a feature that a cluster does not have yet. */
export function lacks(feature: string, level: number): string {
  return `${feature} needs feature level ${level}: upgrade the masters and run taskraft cluster finalize`;
}
