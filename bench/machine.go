package main

import (
	"context"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/bench/report"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/lab/measure"
)

// describeMachine describes this machine and the disk under dir.
func describeMachine(dir string) (report.Machine, error) {
	fs, fsync, err := datadir.Probe(dir)
	host := measure.ThisHost()
	m := report.Machine{CPU: host.CPU, CPUs: host.CPUs, Kernel: host.Kernel, FileSystem: fs, FsyncP50: float64(fsync/time.Microsecond) / 1e3}
	kib, _, _ := strings.Cut(host.Memory, " ")
	if n, err := strconv.ParseUint(kib, 10, 64); err == nil {
		m.MemoryMiB = n >> 10
	}
	return m, err
}

// collectVersions returns the versions of Go, of the taskraft binary, and of the peers' modules and
// programs, keyed by name.
func collectVersions(ctx context.Context, taskraft string) map[string]string {
	v := map[string]string{"go": runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, dep := range info.Deps {
			for _, path := range []string{
				"github.com/nats-io/nats-server/v2", "github.com/nats-io/nats.go", "github.com/hibiken/asynq",
				"github.com/riverqueue/river", "github.com/jackc/pgx/v5", "github.com/beanstalkd/go-beanstalk", "github.com/rabbitmq/amqp091-go",
			} {
				if dep.Path == path {
					v[path] = dep.Version
				}
			}
		}
	}
	if version := peer.RabbitMQVersion(); version != "" {
		v["rabbitmq-server"] = version
	}
	programs := map[string][]string{
		"taskraft": {taskraft, "version"}, "redis-server": {"redis-server", "--version"},
		"postgresql": {"psql", "--version"}, "beanstalkd": {"beanstalkd", "-v"},
	}
	for name, command := range programs {
		if out, err := exec.CommandContext(ctx, command[0], command[1:]...).Output(); err == nil {
			first, _, _ := strings.Cut(string(out), "\n")
			v[name] = strings.TrimSpace(first)
		}
	}
	return v
}
