package rpc

import (
	"context"
	"fmt"
	"math"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// archivingWarnings says how many dead letters a change moves to the archive, if any. subject is what changes.
func archivingWarnings(subject string, loss fsm.DeadLoss) []string {
	if loss.Archived == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s moves %d of its dead letters to the archive, where they can still be read and retried", subject, loss.Archived)}
}

// evictedExpiryWarnings says how many of a queue's evicted dead letters are past the shorter retention period that
// set gives them, if any.
func (s *Server) evictedExpiryWarnings(ctx context.Context, set *fsmpb.SetQueue, now int64) ([]string, error) {
	var expired int
	dead := &fsmpb.TaskFilter{Queue: set.GetQueue(), States: []uint32{uint32(fsm.Dead)}}
	err := s.forEachArchivePage(ctx, archive.Query{High: math.MaxUint64, Filter: dead}, func(page *archive.SearchResult) error {
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for _, r := range page.Records {
				if m.RetentionEnd(r.Task, nil) > now && m.RetentionEnd(r.Task, set) <= now {
					expired++
				}
			}
		})
		return err
	})
	if err != nil || expired == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf(
		"the shorter period has passed for %d of the archived dead letters of queue %s: they stay in the archive, but a bulk retry skips them", expired, set.GetQueue())}, nil
}

// taskExpiryWarnings says how many tasks expire when a queue that a restore has paused is resumed, if any.
func (s *Server) taskExpiryWarnings(ctx context.Context, queue string, now int64) ([]string, error) {
	expired, err := s.forecastExpiries(ctx, queue, now)
	if err != nil || expired == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf("resuming queue %s expires %d of its tasks, which are past their deadline or expires_in", queue, expired)}, nil
}

// forecastExpiries counts the tasks that expire when the pause of a restore ends for a queue, or for all if queue
// is empty.
func (s *Server) forecastExpiries(ctx context.Context, queue string, now int64) (uint64, error) {
	f := &fsm.ExpiryForecast{Queue: queue, Now: now}
	for done := false; !done; {
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { done = m.ForecastExpiries(f, forecastPageSize) })
		if err != nil {
			return 0, err
		}
	}
	return f.Tasks, nil
}
