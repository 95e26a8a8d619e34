package rpc

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SetArchive sets how long the archive keeps tasks.
func (s *Server) SetArchive(ctx context.Context, req *taskraftv1.SetArchiveRequest) (*taskraftv1.SetArchiveResponse, error) {
	var v violations
	set := new(fsmpb.SetArchive)
	if d := req.GetRetain(); d == nil { // an empty request must not delete the archive
		v.add("retain", "missing: want a duration such as 30d, or 0s to turn the archive off")
	} else if d.GetSeconds() != 0 || d.GetNanos() != 0 {
		set.Retain = v.duration("retain", d, time.Minute, 10*year)
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	out := new(taskraftv1.SetArchiveResponse)
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		out.Warnings = archiveWarnings(m, set)
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	cmd := newCommand(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_SetArchive{SetArchive: set}
	if _, _, err := s.node.Propose(ctx, cmd); err != nil {
		return nil, s.toStatus(err)
	}
	return out, nil
}

func toAPIArchiveStatus(a *cluster.ArchiveStats) *taskraftv1.ArchiveStatus {
	out := &taskraftv1.ArchiveStatus{
		Succeeded: a.Tasks[fsm.SeriesSucceeded], Failed: a.Tasks[fsm.SeriesFailed], Bytes: uint64(a.Bytes), Limit: uint64(a.Limit), Missing: a.Missing,
	}
	if a.Retain > 0 {
		out.Retain = duration(int64(a.Retain))
	}
	if out.Succeeded > 0 {
		out.OldestSucceeded = toTimestamp(a.Oldest[fsm.SeriesSucceeded].UnixNano())
	}
	if out.Failed > 0 {
		out.OldestFailed = toTimestamp(a.Oldest[fsm.SeriesFailed].UnixNano())
	}
	if until := slices.MaxFunc(a.ShortUntil[:fsm.SeriesValues], time.Time.Compare); !until.IsZero() {
		out.TasksRemovedUntil = toTimestamp(until.UnixNano())
	}
	if until := a.ShortUntil[fsm.SeriesValues]; !until.IsZero() {
		out.ValuesRemovedUntil = toTimestamp(until.UnixNano())
	}
	if a.Err != nil {
		out.Error = strings.ToValidUTF8(a.Err.Error(), "?")
	}
	return out
}

// toAPIHistoryCopy converts the status of a master's copying of archived tasks, stored output and
// events. It returns nil if c is nil.
func toAPIHistoryCopy(c *cluster.HistoryCopy) *taskraftv1.HistoryCopy {
	if c == nil {
		return nil
	}
	out := &taskraftv1.HistoryCopy{ArchivedTasks: c.ArchivedTasks, OutputBytes: c.OutputBytes, EventEntries: c.EventEntries, BackupBytes: c.BackupBytes}
	if c.Err != nil {
		out.Error = strings.ToValidUTF8(c.Err.Error(), "?")
	}
	return out
}

// parseArchiving validates a queue's archive setting and converts it to its log form. The API's
// enum values are one higher than the log's.
func (v *violations) parseArchiving(field string, a *taskraftv1.Archiving) *uint32 {
	if a == nil {
		return nil
	}
	if *a < taskraftv1.Archiving_ARCHIVING_ALL || *a > taskraftv1.Archiving_ARCHIVING_NONE {
		v.add(field, "got %s, want ARCHIVING_ALL, ARCHIVING_FAILED or ARCHIVING_NONE", *a)
		return nil
	}
	return new(uint32(*a - 1))
}

// toAPIArchiving is the inverse of parseArchiving.
func toAPIArchiving(a *uint32) *taskraftv1.Archiving {
	if a == nil {
		return nil
	}
	return new(taskraftv1.Archiving(*a + 1))
}
