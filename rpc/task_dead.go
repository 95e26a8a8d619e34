package rpc

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ListDead returns one page of DEAD tasks, newest first. A page may be short if few of the scanned
// tasks matched.
func (s *Server) ListDead(ctx context.Context, req *taskraftv1.ListDeadRequest) (*taskraftv1.ListDeadResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	filter := v.parseDeadFilter(req.GetFilter())
	before, ok := decodePageToken(req.GetPageToken(), deadFilterScope(req.GetFilter()))
	if !ok {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	out := &taskraftv1.ListDeadResponse{}
	visible := newRowFilter(ctx, rights.Read)
	var page pageBudget
	hidden := 0
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		for t := range m.DeadBefore(filter, before) {
			if !visible.allowsQueue(t.Queue) {
				hidden++
				if hidden == maxHiddenRows {
					out.NextPageToken = encodePageToken(t.ID, deadFilterScope(req.GetFilter()))
					return
				}
				continue
			}
			row := toAPITask(t, false)
			if len(out.Tasks) == size || !page.add(row) {
				out.NextPageToken = encodePageToken(out.Tasks[len(out.Tasks)-1].GetId(), deadFilterScope(req.GetFilter()))
				return
			}
			out.Tasks = append(out.Tasks, row)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.Position = s.position(pos)
	return out, nil
}

// ListDeadGroups returns one page of groups of DEAD tasks, sorted by id.
func (s *Server) ListDeadGroups(ctx context.Context, req *taskraftv1.ListDeadGroupsRequest) (*taskraftv1.ListDeadGroupsResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	filter := v.parseDeadFilter(req.GetFilter())
	after, ok := decodePageToken(req.GetPageToken(), "groups "+deadFilterScope(req.GetFilter()))
	if !ok {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	out := &taskraftv1.ListDeadGroupsResponse{}
	visible := newRowFilter(ctx, rights.Read)
	last := uint64(0)
	var page pageBudget
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		for g := range m.DeadGroups(filter, after) {
			if !visible.allowsQueue(g.Queue) {
				continue
			}
			row := toAPIDeadGroup(g)
			if len(out.Groups) == size || !page.add(row) {
				out.NextPageToken = encodePageToken(last, "groups "+deadFilterScope(req.GetFilter()))
				return
			}
			last = g.ID
			out.Groups = append(out.Groups, row)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.Position = s.position(pos)
	return out, nil
}

// RetryDead retries all DEAD tasks that match a filter. With validate_only, it only counts them.
// The count excludes the tasks that stay DEAD.
func (s *Server) RetryDead(ctx context.Context, req *taskraftv1.RetryDeadRequest) (*taskraftv1.RetryDeadResponse, error) {
	var v violations
	filter := v.parseDeadFilter(req.GetFilter())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	forecast, at, err := s.forecastDead(ctx, filter)
	if err != nil {
		return nil, s.toStatus(err)
	}
	matches := deadTaskFilter(filter)
	archived := evictedRetry{filter: matches, inState: matches.TaskFilter, each: &taskraftv1.RetryTaskRequest{Dependents: req.Dependents}, start: time.Now()}
	if req.GetValidateOnly() {
		more, err := s.retryEvicted(ctx, archived, true)
		if err != nil {
			return nil, err
		}
		return &taskraftv1.RetryDeadResponse{Count: forecast.Retried + more.evicted + more.workflows, Position: at, Warnings: more.warnings}, nil
	}
	filter.Dependents = s.retriesDependents(ctx, req.Dependents)
	cmd.Kind = &fsmpb.Command_RetryDead{RetryDead: filter}
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case res.Outcome != fsm.Accepted:
		return nil, outcomeError(res.Outcome, nil)
	}
	more, err := s.retryEvicted(ctx, archived, false)
	if err != nil {
		return nil, err
	}
	// res.Count includes the matching tasks that the state machine skips, so subtract the number of
	// those that was counted beforehand. Returning forecast.Retried instead would be wrong for a
	// repeated call, whose tasks have already been retried.
	count := res.Count - min(forecast.Skipped, res.Count) + more.evicted + more.workflows
	return &taskraftv1.RetryDeadResponse{Count: count, Position: s.position(pos), Warnings: more.warnings}, nil
}

// forecastPageSize is how many tasks a forecast examines in one read of the state, so that
// it holds the state's lock only briefly.
const forecastPageSize = 256

// forecastDead counts the matching tasks that a bulk retry would retry now, and those that it would skip.
func (s *Server) forecastDead(ctx context.Context, filter *fsmpb.RetryDead) (*fsm.DeadForecast, *taskraftv1.Position, error) {
	f, done := new(fsm.DeadForecast), false
	for level := leader.Linearizable; ; level = leader.Stale {
		pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level}, func(m *fsm.Machine) { done = m.ForecastDead(filter, f, forecastPageSize) })
		if err != nil {
			return nil, nil, err
		}
		if done {
			return f, s.position(pos), nil
		}
	}
}

func (v *violations) parseDeadFilter(f *taskraftv1.DeadFilter) *fsmpb.RetryDead {
	out := &fsmpb.RetryDead{Queue: f.GetQueue()}
	if f == nil {
		return out
	}
	out.Kind = f.Kind
	if f.GetQueue() != "" {
		v.checkQueueName("filter.queue", f.GetQueue())
	}
	v.text("filter.kind", f.GetKind(), tasklimit.MaxKind)
	if f.GetGroup() != "" {
		id, err := strconv.ParseUint(f.GetGroup(), 16, 64)
		if err != nil || id == 0 || len(f.GetGroup()) != 16 {
			v.add("filter.group", "got %s, want the 16 hexadecimal digits of a group", quoted(f.GetGroup()))
		}
		out.Group = id
	}
	return out
}

func toAPIDeadGroup(g *fsm.DeadGroup) *taskraftv1.DeadGroup {
	return &taskraftv1.DeadGroup{
		Id: fmt.Sprintf("%016x", g.ID), Queue: g.Queue, Kind: g.Kind, Error: g.Error, Count: uint64(g.Count),
		FirstTime: toTimestamp(g.FirstAt), LastTime: toTimestamp(g.LastAt), Example: g.Example, ExampleError: g.Message,
	}
}

// deadFilterScope returns the string that ties a page token to a filter.
func deadFilterScope(f *taskraftv1.DeadFilter) string {
	return fmt.Sprintf("%q %t %q %q", f.GetQueue(), f != nil && f.Kind != nil, f.GetKind(), f.GetGroup())
}

// formatGroupID formats the id of an error group for the API. It returns "" for 0.
func formatGroupID(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", id)
}
