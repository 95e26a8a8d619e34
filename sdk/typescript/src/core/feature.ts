/** The lowest feature level that this SDK works with. */
export const OLDEST_LEVEL = 7;

/** Workers report hung handlers and blocked event loops, and a late success counts. */
export const SUPERVISION = 8;

/** A declared schedule has an owner without an application, and belongs to its queue. */
export const DECLARATIONS = 8;

/** A handler's submit of its own unique key creates its successor. */
export const SUCCESSORS = 8;

/** A saga compensates when its task is cancelled or passes its deadline. */
export const COMPENSATIONS = 8;

/** Returns the message for a feature that a cluster does not have yet. */
export function lacks(feature: string, level: number): string {
  return `${feature} needs feature level ${level}: upgrade the masters and run taskraft cluster finalize`;
}
