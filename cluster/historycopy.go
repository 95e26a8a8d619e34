package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/backfill"
)

// lostAlarmFor is how long AlarmHistoryLost lasts.
const lostAlarmFor = 24 * time.Hour

// HistoryCopy is a master's progress in copying the archive, stored output and events.
type HistoryCopy struct {
	Done bool
	// What is known to remain on the other masters, and after a restore in the backup store.
	ArchivedTasks, OutputBytes, EventEntries, BackupBytes uint64
	Err                                                   error // why the last attempt failed
	// Elsewhere is true if another master has finished, and so can serve in the meantime.
	Elsewhere bool
}

func (n *Node) historyCopy() HistoryCopy {
	a, o, r := n.archive.Load(), n.output.Load(), n.ring.Load()
	if a == nil || o == nil || r == nil {
		return HistoryCopy{}
	}
	c := HistoryCopy{Done: true}
	add := func(left *uint64, p backfill.Progress) {
		*left, c.Done, c.Err = *left+p.Left, c.Done && p.Done, cmp.Or(c.Err, p.Err)
	}
	add(&c.ArchivedTasks, a.Backfill())
	add(&c.OutputBytes, o.Backfill())
	add(&c.EventEntries, r.Backfill())
	if old := n.inherited.ring.Load(); old != nil {
		add(&c.EventEntries, old.Backfill())
	}
	if n.unrestored.Err() != nil && n.restoresHistory() {
		add(&c.BackupBytes, n.inherited.restore.Progress())
	}
	return c
}

// copiesHistory reports whether other masters must stay for this one's sake. A founding member is not held up by the
// comparison after each start, unless that finds something.
func (n *Node) copiesHistory(c HistoryCopy) bool {
	return !c.Done && (n.joined.Load() || n.unrestored.Err() != nil && n.restoresHistory() || c.ArchivedTasks+c.OutputBytes+c.EventEntries > 0)
}

func (n *Node) historyStatus(s *Status) {
	if c := n.historyCopy(); n.copiesHistory(c) {
		c.Elsewhere = slices.ContainsFunc(n.peers.others(), func(o raft.Server) bool {
			seen, ok := n.peers.fresh(o.ID)
			return ok && seen.Running && !seen.CopiesHistory
		})
		s.HistoryCopy, s.Alarms = &c, append(s.Alarms, AlarmHistoryCopying)
	}
	if n.quota.AtRisk() {
		s.Alarms = append(s.Alarms, AlarmHistoryAtRisk)
	}
	if min(time.Since(s.Archive.LostAt), time.Since(s.Output.LostAt)) < lostAlarmFor {
		s.Alarms = append(s.Alarms, AlarmHistoryLost)
	}
}

// checkHistoryWithout returns ErrChangeUnderWay if a master other than who is still copying history. It gives
// a copy that is nearly done a moment.
func (n *Node) checkHistoryWithout(ctx context.Context, who raft.Server) error {
	for began := time.Now(); ; {
		n.peers.round(ctx, targetTimeout)
		servers := n.peers.servers()
		i := slices.IndexFunc(servers, func(s raft.Server) bool {
			seen, _ := n.peers.of(s.ID) // one that has gone down meanwhile has not finished either
			return s.ID != who.ID && (seen.CopiesHistory || s.ID == n.peers.self && n.copiesHistory(n.historyCopy()))
		})
		if i < 0 {
			return nil
		}
		if time.Since(began) >= meetWithin || !pause(ctx, promoteSoon) {
			return fmt.Errorf("%w: %s is still copying the archive, stored output and events: wait until the cluster is healthy, or force the removal",
				ErrChangeUnderWay, memberName(servers[i].ID))
		}
	}
}
