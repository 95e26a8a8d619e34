// Package backfill drives the copying of history from other masters. The archive, stored output and
// the event log are outside the Raft log, so a master that is new or was far behind has to fetch
// them. Each of these stores supplies a function that runs one pass. A [Loop] schedules the passes,
// and tracks whether the copy is complete.
package backfill
