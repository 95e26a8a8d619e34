/** The feature level of several waits, retry policies of steps, repeated signals, inputs and restarts. */
export const WORKFLOWS = 4;

/** The feature level of kept handlers, pending signals, signal-with-start and cancel signals. */
export const KEPT_HANDLERS = 5;
export const BLOBS = 5;

/** The feature level of reports on suspended handlers, and of the input digests of calls. */
export const HANDLER_REPORTS = 6;

/** The feature level at which masters bundle small results, and early signals have limits of their own. */
export const LONG_HISTORIES = 6;

/** The feature level of published values, and of answers to requests. */
export const VALUES = 6;

/** The feature level of running steps, their durations, and the step of a failure. Earlier masters reject these fields. */
export const STEP_DETAILS = 6;

/** A replay must agree with the outcomes of requests. */
export const VERDICTS = 7;

/** Workers acknowledge assignments with short timeouts. Earlier masters reject a poll that promises that. */
export const ACKNOWLEDGEMENTS = 7;

/** A snooze can hold its queue or key. Earlier masters reject the field. */
export const HOLDS = 7;

/** An application owns the schedules that its workers declare. */
export const APP_SCHEDULES = 7;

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
