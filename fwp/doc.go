// Package fwp is the port of a master on which the libraries for Faktory work: it speaks their
// protocol and turns every command into calls of the master's own API, which finds the leader. A job
// is a task, and a worker of theirs is a worker that pulls.
//
//	server.go   connections: how many, how slow, who is let in
//	conn.go     one connection: lines in, answers out
//	hello.go    who is at its other end
//	push.go     PUSH, PUSHB; job.go has what becomes of a job's fields
//	fetch.go    FETCH; process.go shares out what poll.go gets for all connections of a client
//	report.go   ACK, FAIL; attempt.go finds the attempt of a job
//	beat.go     BEAT, and how long jobs stay reserved
//	names.go    names that Faktory accepts and Taskraft does not
//	list.go     long lists, decoded within a limit
//	mutate.go   MUTATE, FLUSH; queue.go has QUEUE and info.go INFO
//	call.go     calls of the API, numbered so that they are safe to repeat
//
// Nothing is kept here that another master would miss: the table has which worker runs which job.
// docs/sdks/faktory.md says what is mapped to what.
package fwp
