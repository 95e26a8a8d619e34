// Package checker reads the history that a run with real faults has recorded, and reports violated
// invariants. It shares no code with the system under test, because package model replays the log.
//
// The directory of a run contains:
//
//	tap-<master>-<pid>.jsonl  the entries that each master applied (build tag chaos)
//	ops-<client>.jsonl        each client's calls, with their times and responses
//	runs.jsonl                the start and end of executions, recorded by the tasks' command
//	nemesis.jsonl             the injected faults, their times, and whether they took effect
//	final.jsonl               every task as read from the leader at the end
//	archived.jsonl            the archived tasks, and which of them were deleted
//	kept.jsonl                each master's archive, stored output and events at the end
//
// To check a directory again at any time, use go run ./verify/checker/check DIR.
//
// The stages and the invariants that they check (docs/internals/invariants.md) are:
//
//	vacuity  the run had operations of each kind, and faults that took effect
//	log      C1 C2 by comparing masters; S3 S4 S6 S14 by scanning the log; S7 S8 S9 S10
//	         and all results by replaying the log with the model
//	acks     S1 S2 S3 S5: acknowledged changes are in the log, and are not undone
//	order    S12 with porcupine, one task at a time
//	leases   S7 in real time: executions of one task do not overlap unless a fault hit the
//	         worker, and no session expires within a TTL of a leader's start or of its
//	         worker's last heartbeat
//	gaps     L3: the longest time without an acknowledged change around each fault
//	end      L1: every acknowledged task has finished
//	kept     S33 S39 S40 S41: every master stores the history, without the deleted tasks
package checker
