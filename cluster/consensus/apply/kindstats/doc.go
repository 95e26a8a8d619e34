// Package kindstats keeps the last hour's statistics of each pair of queue and kind: attempts,
// failures, run time, and the distributions of run and wait times.
//
// Every master collects them from the entries that it applies, so they survive a failover. They are
// not part of the replicated state: a master covers only the time since the snapshot that it last
// loaded. An attempt is counted in the minute that the log records for it, so replaying the log
// gives the same statistics as applying it live.
//
// Memory is bounded. When too many pairs are active, the pairs with the least run time are merged
// into an overflow row of their queue. When too many queues have such a row, the remaining queues
// share one, which only a caller who may watch all queues can see.
package kindstats
