/** The time limits that govern suspensions and replays, in seconds. Tests shorten them. */
export const TIMES = {
  /** How long work outside steps may continue while the handler waits. */
  firstRun: 60,
  /** How long work outside steps may continue in a second run, which is a replay that gives such work more time. */
  secondRun: 600,
  /** How long a task may wait in its queue for a replay that gives its I/O more time. */
  backlog: 3600,
  /** The extra time that the masters get to learn that a waiting handler has no more work outside steps. */
  grace: 10,
  /** The interval at which the worker checks whether the handlers that wait in its memory are still needed. */
  check: 2,
  /**
   * How long the SDK waits for a handler to request its next step or wait. The handler holds a slot during this time,
   * and may never make the request.
   */
  stall: 10,
};
