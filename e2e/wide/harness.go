package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/sealed"
)

// hangTimeout ends a row that hangs. It is far above the time of any row on a busy machine.
const hangTimeout = 5 * time.Minute

var silentLogger = slog.New(slog.DiscardHandler)

// harness measures rows.
type harness struct {
	options
	dir      string
	backlogs map[int]*testMaster // by size; shared by the rows that only read
}

// testMaster is a cluster of one master, with the clients and files that trials use.
type testMaster struct {
	*localcluster.Master
	cluster *localcluster.Cluster
	client  *client.Client
	orders  []order
	trials  int                // how many trials have started, which numbers their queues
	scripts map[string]*script // the running programs, by file name
}

func (h *harness) measureRow(ctx context.Context, r row) (result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, hangTimeout, errors.New("the row hangs"))
	defer cancel()
	sizes := []int{r.size.small, r.size.large}
	if h.smallOnly || r.size == once {
		sizes = sizes[:1]
	}
	res := result{row: r}
	for _, n := range sizes {
		s, err := h.measureSize(ctx, r, n)
		if err != nil {
			return res, fmt.Errorf("%s at size %d: %w", r.name, n, err)
		}
		res.samples = append(res.samples, s)
	}
	return res, nil
}

// measureSize alternates between a row's operation and its floor, so that both meet the same state
// and the same load on the machine.
func (h *harness) measureSize(ctx context.Context, r row, n int) (s sample, err error) {
	var m *testMaster
	if r.size.isBacklog {
		m, err = h.backlog(ctx, n)
	} else {
		m, err = h.startMaster(ctx, n)
	}
	if err != nil {
		return s, err
	}
	if !r.size.isBacklog {
		defer m.close()
	}
	var costs, floors []cost
	for range h.rounds {
		c, err := m.runTrial(ctx, r.operation)
		if err != nil {
			return s, err
		}
		floor, err := m.runTrial(ctx, r.floor.operation)
		if err != nil {
			return s, fmt.Errorf("floor: %w", err)
		}
		costs, floors = append(costs, c), append(floors, floor)
	}
	return sample{size: n, cost: median(costs), floor: median(floors)}, nil
}

func median(costs []cost) cost {
	slices.SortFunc(costs, func(a, b cost) int { return cmp.Compare(a.total(), b.total()) })
	return costs[len(costs)/2]
}

// startMaster starts an empty master, and draws n orders for its trials.
func (h *harness) startMaster(ctx context.Context, n int, flags ...string) (_ *testMaster, err error) {
	dir, err := os.MkdirTemp(h.dir, "master-")
	if err != nil {
		return nil, err
	}
	cluster, err := localcluster.NewCluster(h.binary, dir, 1, flags...)
	if err != nil {
		return nil, err
	}
	m := &testMaster{Master: cluster.Masters()[0], cluster: cluster, orders: drawOrders(h.seed, n), scripts: map[string]*script{}}
	if m.client, err = client.New(client.Config{Masters: cluster.Addrs(), Logger: silentLogger}); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			m.close()
		}
	}()
	if err := errors.Join(cluster.Start(), sealed.NewKeys(m.path("keys.json"))); err != nil {
		return nil, err
	}
	if _, err := cluster.Leader(ctx); err != nil {
		return nil, err
	}
	_, err = m.client.Queues(ctx) // connects before any trial
	return m, err
}

// backlog returns the shared master that holds a backlog of n tasks, and fills it on first use.
func (h *harness) backlog(ctx context.Context, n int) (*testMaster, error) {
	if m := h.backlogs[n]; m != nil {
		return m, nil
	}
	m, err := h.startMaster(ctx, n, "--payload-memory", backlogMemory)
	if err != nil {
		return nil, err
	}
	if _, err := m.runTrial(ctx, fillBacklog); err != nil {
		m.close()
		return nil, fmt.Errorf("fill the backlog: %w", err)
	}
	h.backlogs[n] = m
	return m, nil
}

func (h *harness) close() {
	for _, m := range h.backlogs {
		m.close()
	}
}

// path returns the path of a file in the master's directory.
func (m *testMaster) path(name string) string { return filepath.Join(m.cluster.Dir(), name) }

// close ends the master and its scripts, and removes their files. No result depends on its errors.
func (m *testMaster) close() {
	for _, s := range m.scripts {
		s.close()
	}
	_ = errors.Join(m.client.Close(), m.cluster.Close(), os.RemoveAll(m.cluster.Dir()))
}
