// Package healthcheck diagnoses a cluster. It produces one finding for each condition that an
// operator should know about, with advice on what to do. `taskraft cluster health` and every page
// of the dashboard show these findings, so that the two agree.
//
//	finding.go           findings, lists of them, and their order
//	quorum.go            which masters respond, and how many more may fail
//	replication.go       masters that respond, but do not replicate
//	master.go            a master's own status: alarms, lag
//	members.go           clocks, versions, security modes
//	workers.go           disconnected workers, tasks that no worker can run
//	deadletters.go       dead letters that were evicted, or that block keys
//	idempotency_keys.go  idempotency keys that fill a master
package healthcheck
