// Package peer runs Taskraft and the task queues that it is compared with behind one small
// interface. Each system runs as separate processes on this machine, with its best documented
// settings.
//
// A System serves one measurement. It starts with an empty directory on a disk, listens on free
// loopback ports, and stops its processes by their ids. The producers and workers use the system's
// own client library, inside the benchmark's process.
//
//	peer.go        the interface
//	registry.go    the list of systems, with descriptions of their settings
//	usage.go       CPU time, bytes written and memory, from /proc
//	server.go      how the peers' programs are found, started and stopped
//	taskraft.go    three masters of the built binary
//	nats.go        NATS JetStream, three servers, one replicated work queue
//	natspublish.go, natsconsume.go, natsserver.go   its producer, consumer and server
//	asynq.go       asynq on redis-server
//	river.go       River on PostgreSQL
//	postgres.go    a PostgreSQL server that runs as an unprivileged user
//	beanstalkd.go  beanstalkd
package peer
