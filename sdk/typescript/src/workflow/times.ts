/** The time limits that govern suspensions and replays, in seconds. Tests shorten them. */
export const TIMES = {
  /** How long work outside steps may continue while the handler waits. */
  firstRun: 60,
  /** How long work outside steps may continue in a second run. */
  secondRun: 600,
  /** How long a second run may take to get through its queue. */
  backlog: 3600,
  /** The extra time that the masters get to learn that a handler has settled. */
  grace: 10,
  /** The interval at which the worker checks whether its kept handlers are still needed. */
  check: 2,
  /**
   * How long the SDK waits for a handler to request its next step or wait. The handler holds a slot during this time,
   * and may never make the request.
   */
  stall: 10,
};
