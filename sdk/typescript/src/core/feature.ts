/** The feature level of several waits, retry policies of steps, repeated signals, inputs and restarts. */
export const WORKFLOWS = 4;

/** The feature level of kept handlers, pending signals, signal-with-start and cancel signals. */
export const KEPT_HANDLERS = 5;
export const BLOBS = 5;
