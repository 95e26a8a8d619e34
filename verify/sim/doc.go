// Package sim runs the state machine in a simulated environment that is worse than any real one, as
// fast as the CPU allows. Workers crash, freeze, return and report late. Clients retry calls. The
// network loses, duplicates and delays messages. Leaders crash with entries in flight, clocks jump,
// and the state is written to a snapshot and restored between two entries.
//
// A simulation is one goroutine with its own clock and one stream of random numbers, so a seed
// determines a whole run and makes it repeatable. Each seed also selects which faults occur and how
// often (swarm testing). Some seeds lose no message and kill every second worker, and others do the
// opposite.
//
// After every entry, its results and all changed tasks are compared with package model, which
// shares no code with the state machine. The whole state is compared periodically. A second state
// machine, which follows through the log and snapshots, must produce the same snapshot bytes (C1,
// C3). At the end the faults stop. Every task must then finish (L1), and every acknowledged task
// must exist (S1).
//
// The simulator reports the situations that no seed of a run has reached, because a run that never
// sees an expired fencing token proves nothing about expired fencing tokens.
package sim
