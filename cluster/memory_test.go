package cluster

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// While memory is low, commands that finish tasks or change settings are still accepted.
func TestLowMemoryRejectsOnlySubmits(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	var live atomic.Uint64
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.hooks.memory = func() pressure.Usage { return pressure.Usage{Live: live.Load(), Limit: 1000} }
	})
	c.startAll()
	n := c.nodes[c.leader()]
	id := c.submit("before")
	live.Store(600)
	eventually(t, "the warning is on", func() bool { return slices.Contains(n.Status().Warnings, WarningMemoryFilling) })
	c.submit("warned")
	live.Store(900)
	eventually(t, "the alarm is on", func() bool { return slices.Contains(n.Status().Alarms, AlarmMemoryLow) })
	if _, _, err := n.Propose(t.Context(), submitCommand("refused")); !errors.Is(err, leader.ErrMemoryLow) {
		t.Errorf("a submit: %v", err)
	}
	res, _, err := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
	if err != nil || len(res.Outcomes) != 1 {
		t.Errorf("a cancel: %+v, %v", res, err)
	}
	live.Store(100)
	eventually(t, "the alarm is off", func() bool { return !slices.Contains(n.Status().Alarms, AlarmMemoryLow) })
	c.submit("after")
}
