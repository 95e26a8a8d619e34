/** The feature level of several waits, retry policies of steps, repeated signals, inputs and restarts. */
export const WORKFLOWS = 4;
