// Package faktory serves the Faktory protocol on a port of a master, so that Faktory's client
// libraries work with Taskraft. It translates each command into calls of the master's own HTTP API,
// which forwards them to the leader. A Faktory job is a task, and a Faktory worker process is a
// worker that polls.
//
//	server.go   the listener: connection limits, timeouts and shutdown
//	conn.go     the command loop of one connection; line.go reads lines and encodes replies
//	hello.go    the handshake and authentication
//	push.go     PUSH and PUSHB; job.go converts a job to a task
//	fetch.go    FETCH; process.go merges the FETCHes of a process into polls, which poll.go sends
//	report.go   ACK and FAIL; attempt.go finds the attempt of a job
//	beat.go     BEAT, and how long jobs stay reserved
//	names.go    the mapping of names that Faktory accepts and Taskraft does not
//	list.go     bounded decoding of long JSON lists
//	mutate.go   MUTATE and FLUSH; queue.go has QUEUE, and info.go has INFO
//	call.go     API calls, numbered so that they are safe to retry
//
// The package stores nothing that another master needs, because the replicated state records which
// worker runs which job. docs/sdks/faktory.md describes how Faktory's concepts map to Taskraft's.
package faktory
