// Package peer runs Taskraft and the task queues that it is compared with behind one small
// interface. Each system runs as separate processes on this machine, with its best documented
// settings.
//
// A System serves one measurement. It starts with an empty directory on a disk, listens on free
// loopback ports, and stops its processes by their ids. The producers and workers use the system's
// own client library, inside the benchmark's process.
//
// registry.go has the settings of each system, and docs/bench/README.md explains those of Taskraft,
// NATS and RabbitMQ. These are the reasons and the differences from the defaults for the other systems:
//
//   - asynq runs in one server or in four. Its TaskCheckInterval is 1 s by default. With everysec,
//     a crash can lose a second.
//   - River's FetchCooldown is 100 ms by default, and its MaxWorkers equals the slots. It commits
//     completions in batches, so its one-at-a-time rate is low by design. Judge that load by the
//     submit latency.
//
// The files are:
//
//	peer.go        the interface
//	registry.go    the list of systems, with descriptions of their settings
//	usage.go       CPU time, bytes written and memory, from /proc
//	server.go      how the peers' programs are found, started and stopped
//	taskraft.go    three masters of the built binary
//	nats.go        NATS JetStream, three servers, one replicated work queue
//	natspublish.go, natsconsume.go, natsserver.go   its producer, consumer and server
//	rabbitmq.go    RabbitMQ, one quorum queue
//	rabbitmqcluster.go   its three nodes
//	asynq.go       asynq on redis-server
//	river.go       River on PostgreSQL
//	postgres.go    a PostgreSQL server that runs as an unprivileged user
//	beanstalkd.go  beanstalkd
package peer
