package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// tlsRounds is how often a cluster with TLS and one without are measured alternately.
	tlsRounds = 3
	// tlsKills is how often the leader of each cluster is killed.
	tlsKills = 4
	// tlsWarmup covers the time in which a new cluster's memory grows, which costs more than TLS
	// does.
	tlsWarmup = 4 * time.Second
)

// tlsResult holds the figures of one cluster, with or without TLS.
type tlsResult struct {
	batched, single, submit, gap float64
}

// measureTLS compares clusters that have a cluster key with clusters that use plaintext.
func (b *bench) measureTLS(ctx context.Context) error {
	roundCount := tlsRounds
	if b.short {
		roundCount = 1
	}
	seen := map[bool][]tlsResult{}
	for i := range roundCount {
		for _, on := range []bool{i%2 == 0, i%2 != 0} {
			file := ""
			if on {
				file = b.keyFile
			}
			s, err := b.measureTLSCluster(ctx, file)
			if err != nil {
				return err
			}
			b.logf("TLS %v: %+v", on, s)
			seen[on] = append(seen[on], s)
		}
	}
	medianOf := func(on bool, value func(tlsResult) float64) float64 {
		all := make([]float64, 0, roundCount)
		for _, s := range seen[on] {
			all = append(all, value(s))
		}
		return median(all)
	}
	for _, f := range []struct {
		what, unit string
		value      func(tlsResult) float64
		want       func(plain float64) target // nil means no target
	}{
		{"lifecycles/s, 500 tasks per call", "/s", func(s tlsResult) float64 { return s.batched }, func(plain float64) target { return atLeast(0.95 * plain) }},
		{"lifecycles/s, 1 task per call", "/s", func(s tlsResult) float64 { return s.single }, func(plain float64) target { return atLeast(0.90 * plain) }},
		{"submit p50 of one producer", "ms", func(s tlsResult) float64 { return s.submit }, nil},
		{"gap after kill -9 of the leader, p50", "ms", func(s tlsResult) float64 { return s.gap }, func(plain float64) target { return atMost(plain + 10) }},
	} {
		plain, tls := medianOf(false, f.value), medianOf(true, f.value)
		b.reportFigure(f.what+", plain text", plain, f.unit)
		var want target
		if f.want != nil {
			want = f.want(plain)
		}
		b.reportWithTarget(f.what+", TLS", tls, f.unit, want)
	}
	for name, file := range map[string]string{"plain text": "", "TLS": b.keyFile} { // memory needs no repeated rounds
		err := b.withKeyedCluster(ctx, 3, file, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			memory, err := b.memoryPerWorker(ctx, c)
			if err == nil {
				b.reportFigure(fmt.Sprintf("leader's memory for each of %s idle workers, %s", formatCount(b.workers), name), memory, "KiB")
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureTLSCluster measures one cluster, which uses TLS unless keyFile is empty.
func (b *bench) measureTLSCluster(ctx context.Context, keyFile string) (s tlsResult, err error) {
	use := func(ctx context.Context, c *localcluster.Cluster) error {
		load := func(cfg loadgen.Config) (loadResult, error) {
			cfg.Caller.ClusterKeyFile = keyFile
			cfg.Warmup = max(cfg.Warmup, tlsWarmup)
			return b.runLoad(ctx, c, cfg)
		}
		many, err := load(b.batchedLoad(c))
		if err != nil {
			return err
		}
		one, err := load(b.unbatchedLoad(c))
		if err != nil {
			return err
		}
		alone, err := load(b.completeLoadConfig(c, loadgen.Config{Producers: 1, Batch: 1, Workers: 1, Slots: 4}))
		if err != nil {
			return err
		}
		s.batched = many.perSecond
		s.single = one.perSecond
		s.submit = millis(alone.Submits.Quantile(0.5))
		s.gap, err = b.medianGap(ctx, c, keyFile)
		return err
	}
	err = b.withKeyedCluster(ctx, 3, keyFile, nil, use)
	return s, err
}

func (b *bench) medianGap(ctx context.Context, c *localcluster.Cluster, keyFile string) (float64, error) {
	cfg := b.lightLoad(c)
	cfg.Caller.ClusterKeyFile = keyFile
	gaps, err := b.measureFailovers(ctx, c, cfg, tlsKills)
	if err != nil {
		return 0, err
	}
	return millis(gaps[len(gaps)/2]), nil
}

// memoryPerWorker returns the leader's memory for each of many idle workers, in KiB.
func (b *bench) memoryPerWorker(ctx context.Context, c *localcluster.Cluster) (float64, error) {
	connections, err := maxConnections(b.workers)
	if err != nil {
		return 0, err
	}
	pool := &idleWorkerPool{cluster: c, connections: connections}
	ctx, cancel := context.WithCancel(ctx)
	defer pool.wait()
	defer cancel()
	var rss [2]int64
	for i, n := range []int{fewWorkers, b.workers} {
		leader, err := pool.grow(ctx, n)
		if err != nil {
			return 0, err
		}
		cost, err := b.measureIdleCost(ctx, c)
		if err != nil {
			return 0, err
		}
		if pool.leader() != leader {
			return 0, errors.New("the leader changed under idle workers")
		}
		rss[i] = cost.rss[leader.Name]
	}
	return float64(rss[1]-rss[0]) / float64(b.workers-fewWorkers) / 1024, nil
}

// createKey generates a cluster key with the taskraft binary.
func (b *bench) createKey(ctx context.Context, file string) error {
	if out, err := exec.CommandContext(ctx, b.binary, "key", "new", file).CombinedOutput(); err != nil {
		return fmt.Errorf("key new: %w: %s", err, out)
	}
	return nil
}
