package clustersim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/checker"
)

const (
	// archiveSubmitter is the client number, for newSubmitter, of the client whose tasks are
	// archived.
	archiveSubmitter = 40
	// shortRetention is how long the state retains a finished task that is meant to be removed
	// during the run.
	shortRetention = 2 * fsm.Second
)

// archivedTask is a task's record at the time when retention removed it.
type archivedTask struct {
	*fsm.Task
	deleted bool // guarded by journal.mu
}

// recordArchived stores the complete record of a removed task. The event itself may contain only a
// summary.
func (j *journal) recordArchived(v *fsm.Event) {
	var reader fsm.RemovedReader
	task, _, err := reader.Read(v.Removed())
	if err != nil {
		j.env.failf("read task %d, which retention has removed: %v", v.ID, err)
		return
	}
	j.archived = append(j.archived, &archivedTask{Task: task.Detach()})
}

func (j *journal) findArchived(id uint64) *fsm.Task {
	if i := slices.IndexFunc(j.archived, func(t *archivedTask) bool { return t.ID == id }); i >= 0 {
		return j.archived[i].Task
	}
	return nil
}

// feedArchive submits tasks that retention soon moves to the archive, and deletes some of them
// there.
func (c *submitter) feedArchive(ctx context.Context) {
	set := &fsmpb.SetQueue{Queue: "a", Settings: &fsmpb.QueueSettings{Archive: new(uint32(fsm.ArchiveAll))}}
	for !c.faultsOver.Load() && sleep(ctx, c.randomDuration(c.rng, 12*time.Second)) == nil {
		switch {
		case set != nil && c.hasArchive():
			c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: set}})
			set = nil
		case set != nil:
		case c.rng.IntN(4) == 0:
			c.deleteArchived(ctx)
		default:
			c.submitShortLived(ctx)
		}
	}
}

// submitShortLived submits one task that runs, and one that expires. They are not recorded as
// acknowledged, because other callers expect to find acknowledged tasks in the state.
func (c *submitter) submitShortLived(ctx context.Context) {
	specs := []*fsmpb.TaskSpec{{}, {Require: []*fsmpb.Label{{Key: "no", Value: "worker"}}, ExpiresIn: fsm.Second}}
	for i, s := range specs {
		s.Queue = "a"
		s.Kind = "k"
		s.Retain = new(int64(shortRetention))
		s.RequestId, s.Payload = fmt.Sprintf("%s-%d-%d", c.name, c.seq+1, i), fmt.Append(nil, c.rng.Uint64())
	}
	start := nowNanos()
	_, _ = c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}})
	for _, s := range specs {
		c.journal.recordCall(checker.Op{Client: c.name, Kind: "submit", Request: s.RequestId, Call: start, Return: nowNanos(), Outcome: checker.Maybe})
	}
}

// hasArchive reports whether there is a leader and its archive is enabled. It is not enabled in a
// cluster that formed at feature level 1 because a member was unresponsive.
func (env *simEnv) hasArchive() bool {
	n := env.leaderNode()
	return n != nil && n.ArchiveStats().Retain > 0
}

func (c *submitter) deleteArchived(ctx context.Context) {
	j := c.journal
	j.mu.Lock()
	if len(j.archived) == 0 {
		j.mu.Unlock()
		return
	}
	t := j.archived[c.rng.IntN(len(j.archived))]
	t.deleted = true
	j.mu.Unlock()
	c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{t.ID}, Archived: true}}})
	c.reached("archived task deleted")
}

// tearArchive truncates the newest archive file of succeeded tasks to half its size. That is worse
// than a power cut, which preserves synced data. It therefore happens to only one master, and never
// in a cluster of one.
func (m *master) tearArchive(dir string) error {
	paths, err := filepath.Glob(filepath.Join(dir, "archive", "*", "succeeded-*.tasks"))
	if len(paths) == 0 {
		return err
	}
	newest := paths[len(paths)-1]
	info, err := os.Stat(newest)
	if err != nil {
		return err
	}
	m.reached("archive file torn")
	return os.Truncate(newest, info.Size()/2)
}

// checkArchives checks that all archives converge to the same tasks. Every task that retention has
// removed and that was not deleted must appear exactly once, unchanged (S33).
func (env *simEnv) checkArchives() {
	var lost bool
	var err error
	switch {
	case !env.waitUntil(catchUpTimeout, func() bool { lost, err = env.compareArchives(); return err == nil }):
		env.failf("%v (S33)", err)
	case lost:
		env.reached("archived tasks lost with every copy")
	case env.hasArchive():
		env.reached("archives complete")
	}
}

func (env *simEnv) compareArchives() (lost bool, err error) {
	var first []uint64
	for i, m := range env.masters {
		n, _ := m.runningNode()
		if n == nil {
			return false, fmt.Errorf("%s is down", masterName(i))
		}
		found, err := n.SearchArchive(context.Background(), archive.Query{High: math.MaxUint64})
		var missing []uint64
		if err == nil {
			missing, err = env.journal.missingFromArchive(found, n.ArchiveStats())
		}
		if i == 0 {
			first = missing
		}
		switch {
		case err != nil:
			return false, fmt.Errorf("the archive of %s: %w", masterName(i), err)
		case !slices.Equal(missing, first):
			return false, fmt.Errorf("the archive of %s lacks the tasks %v, and that of %s %v", masterName(i), missing, masterName(0), first)
		case (len(missing) > 0 || found.Incomplete) && env.countArchiveLosses() <= uint64(len(env.masters)/2):
			return false, fmt.Errorf("the archive of %s is incomplete: it lacks the tasks %v", masterName(i), missing)
		}
	}
	return len(first) > 0, nil
}

// countArchiveLosses counts the faults that can destroy a master's archived records. While their
// number is a minority of the masters, no task may be lost.
func (env *simEnv) countArchiveLosses() (n uint64) {
	env.mu.Lock()
	defer env.mu.Unlock()
	for _, situation := range []string{"fault: disk low", "fault: disk full", "lost master replaced", "member removed and taken in again", "archive file torn"} {
		n += env.cover[situation]
	}
	return n
}

// missingFromArchive checks the complete contents of one master's archive, and returns the tasks
// that it lacks. The archive keeps succeeded and failed tasks in separate sequences. A missing task
// must be older than all the stored tasks of its sequence, unless the archive reports that it is
// incomplete.
func (j *journal) missingFromArchive(found archive.SearchResult, stats archive.Stats) (ids []uint64, err error) {
	have := make(map[uint64]*fsm.Task)
	for _, r := range found.Records {
		have[r.ID] = r.Task
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	counts := [fsm.SeriesCount]uint64{fsm.SeriesValues: stats.Tasks[fsm.SeriesValues]}
	for _, want := range j.archived {
		switch got, series := have[want.ID], fsm.SeriesOf(want.Task); {
		case want.deleted:
		case got == nil && counts[series] > 0 && !found.Incomplete:
			return nil, fmt.Errorf("task %d is in a hole that is not reported", want.ID)
		case got == nil:
			ids = append(ids, want.ID)
		case got.State != want.State || !bytes.Equal(got.Payload, want.Payload) || !bytes.Equal(got.Result, want.Result) || !slices.Equal(got.Ended, want.Ended):
			return nil, fmt.Errorf("task %d has changed", want.ID)
		default:
			counts[series]++
			delete(have, want.ID)
		}
	}
	switch {
	case len(have) > 0:
		return nil, fmt.Errorf("the tasks %v were deleted, or never removed from the table", slices.Sorted(maps.Keys(have)))
	case counts != stats.Tasks:
		return nil, fmt.Errorf("%v records are stored for %v tasks", stats.Tasks, counts)
	}
	return ids, nil
}
