/** The time limits that govern suspensions and replays, in seconds. Tests shorten them. */
export const TIMES = {
  /** How long work outside steps may continue while the handler waits. */
  firstRun: 60,
  /** How long work outside steps may continue in a second run, which is a replay that gives such work more time. */
  secondRun: 600,
  /**
   * How long a task is assumed to wait in its queue, at most, for a replay that gives its I/O more time. The worker
   * remembers the duration of the I/O for this time plus `secondRun`.
   */
  backlog: 3600,
  /** The extra time that the masters get to learn that a waiting handler has requested nothing more within its time. */
  grace: 10,
  /** The interval at which the worker checks whether the handlers that wait in its memory are still needed. */
  check: 2,
  /**
   * How long the SDK waits for a handler to request its next step or wait. The handler holds a slot during this time,
   * and may never make the request.
   */
  stall: 10,
};
