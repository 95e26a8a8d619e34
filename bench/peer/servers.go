package peer

import (
	"context"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5"
)

// Servers are a system's running servers without Go clients, for benchmarks in other languages.
type Servers struct {
	Addrs []string
	PIDs  []int // the processes, without their descendants; not set for Restate
	Stop  func() error
}

// StartMasters starts three masters with their data under dir. Servers.Addrs holds their HTTP
// addresses. The leader's comes last, so that clients have to discover the leader.
func StartMasters(ctx context.Context, dir, binary string) (Servers, error) {
	t := &taskraftSystem{setup: Setup{Taskraft: binary}}
	if err := t.Start(ctx, dir); err != nil {
		return Servers{}, errors.Join(err, t.Stop())
	}
	leader, err := t.cluster.Leader(ctx)
	if err != nil {
		return Servers{}, errors.Join(err, t.Stop())
	}
	var addrs []string
	for _, m := range t.cluster.Masters() {
		if m != leader {
			addrs = append(addrs, m.HTTP)
		}
	}
	return Servers{append(addrs, leader.HTTP), t.PIDs(), t.Stop}, nil
}

// StartPostgres starts one PostgreSQL server with its data under dir. The user "bench" needs no password.
func StartPostgres(ctx context.Context, dir string) (Servers, error) {
	var p postgres
	if err := p.open(ctx, dir); err != nil {
		return Servers{}, errors.Join(err, p.close())
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := retryUntilSuccess(ctx, "PostgreSQL accepts clients", func() error {
		conn, err := pgx.Connect(ctx, "postgres://bench@"+p.addr+"/postgres?sslmode=disable")
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
	if err != nil {
		return Servers{}, errors.Join(err, p.close())
	}
	return Servers{[]string{p.addr}, p.PIDs(), p.close}, nil
}

// StartRedis starts one redis-server with an append-only file under dir, and without snapshots.
func StartRedis(ctx context.Context, dir, appendfsync string) (Servers, error) {
	var d daemon
	if err := d.startRedis(ctx, dir, appendfsync); err != nil {
		return Servers{}, errors.Join(err, d.stop())
	}
	return Servers{[]string{d.addr}, d.PIDs(), d.stop}, nil
}

func (d *daemon) startRedis(ctx context.Context, dir, appendfsync string) error {
	path, err := findProgram("redis-server", "/usr/local/bin")
	if err != nil {
		return err
	}
	return d.start(ctx, dir, path, func(port int) []string {
		return []string{
			"--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir, "--daemonize", "no",
			"--appendonly", "yes", "--appendfsync", appendfsync, "--save", "",
		}
	})
}
