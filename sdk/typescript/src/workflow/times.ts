/** The durations of the suspension rule, in seconds. Tests shorten them. */
export const TIMES = {
  /** For work outside steps beside a wait. */
  firstRun: 60,
  /** For such work in a second run. */
  secondRun: 600,
  /** For a second run to get through its queue. */
  backlog: 3600,
  /** For the masters to learn that a handler has settled. */
  grace: 10,
  /** Between two checks whether kept handlers are still needed. */
  check: 2,
  /** For a handler that holds a slot to make its next request, if it may never make one. */
  stall: 10,
};
