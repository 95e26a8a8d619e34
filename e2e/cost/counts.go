package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// The keys of counts.
const (
	allocations    = "allocations"
	bytesAllocated = "bytes allocated"
	bytesWritten   = "bytes written"
	instructions   = "instructions"
	cpuTime        = "CPU microseconds"
	archived       = "archived tasks"
	snapshots      = "snapshots"
	collections    = "garbage collections"
)

// counts holds each count, summed over the masters.
type counts map[string]float64

// countByMetric maps lines of /metrics and /proc/PID/io to counts. wchar covers files and sockets. write_bytes
// would count whole folios of the page cache, as often as the kernel happens to flush them.
var countByMetric = map[string]string{
	"go_memstats_mallocs_total":     allocations,
	"go_memstats_alloc_bytes_total": bytesAllocated,
	"wchar":                         bytesWritten,
	"taskraft_archive_tasks":        archived,
	"taskraft_snapshots_total":      snapshots,
	"go_gc_duration_seconds_count":  collections,
	"process_cpu_seconds_total":     cpuTime,
}

// readCounts returns the counts since the masters started, once each master has applied the leader's log.
func readCounts(ctx context.Context, c *localcluster.Cluster) (counts, error) {
	sums := make(counts)
	for _, m := range c.Masters() {
		if err := c.AwaitCatchUp(ctx, m); err != nil {
			return nil, err
		}
		metrics, err := scrape(ctx, m)
		if err != nil {
			return nil, err
		}
		procIO, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", m.Process().PID()))
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(metrics) + string(procIO)) {
			name, wanted := countByMetric[line[:max(strings.IndexAny(line, " {:"), 0)]]
			if !wanted {
				continue
			}
			var value float64
			if _, err := fmt.Sscan(line[strings.LastIndexByte(line, ' ')+1:], &value); err != nil {
				return nil, fmt.Errorf("read the %s of %s: %w", name, m.Name, err)
			}
			sums[name] += value
		}
	}
	sums[cpuTime] *= 1e6
	return sums, nil
}

func scrape(ctx context.Context, m *localcluster.Master) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.HTTP+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept-Encoding", "identity") // compression would add to the counts
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
