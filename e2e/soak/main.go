package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	limits = `--archive-bytes 4MiB --output-bytes 4MiB --event-bytes 2MiB --payload-memory 1MiB --snapshot-bytes 2MiB
		--tail-bytes 1MiB --backup-interval 2m --backup-retention 3m`
	retention = "queue set " + queueName + " --retain-count 2000 --retain-dead-count 20 --archive all"
)

func main() {
	binary := flag.String("taskraft", "bin/taskraft", "the binary under test")
	length := flag.Duration("for", time.Hour, "how long the load runs")
	flag.Parse()
	if err := run(*binary, *length); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func run(binary string, length time.Duration) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, _, err := localcluster.MakeRunDir(".data/soak")
	if err != nil {
		return err
	}
	fmt.Println("data, logs and samples.tsv are in", dir)
	store, err := filepath.Abs(filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	if err := os.Mkdir(store, 0o700); err != nil {
		return err
	}
	c, err := localcluster.NewCluster(binary, dir, 3, append(strings.Fields(limits), "--backup-store", store)...)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Start(); err != nil {
		return err
	}
	if err := c.CLI(ctx, retention); err != nil {
		return err
	}
	cl, err := client.New(client.Config{Masters: c.Addrs()})
	if err != nil {
		return err
	}
	defer cl.Close()

	g := &gauges{cluster: c, backupDir: store, series: make(map[string][]int64)}
	if err := runLoad(ctx, cl, c.Addrs(), length, g.sample); err != nil {
		return err
	}
	return errors.Join(g.report(), c.CLI(ctx, "cluster health"), checkErased(c))
}
