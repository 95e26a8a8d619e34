package rpc

import (
	"context"
	"encoding/base64"
	"fmt"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	defaultNextTimes   = 5 // upcoming fire times in a response
	maxNextTimes       = 100
	defaultMaxMisfires = 10
)

// CreateSchedule creates a schedule. It replaces an existing schedule only if the request sets
// replace, or declares the schedule for an application.
func (s *Server) CreateSchedule(ctx context.Context, req *taskraftv1.CreateScheduleRequest) (*taskraftv1.CreateScheduleResponse, error) {
	var v violations
	set := s.parseScheduleSpec(&v, req.GetSpec())
	set.Schedule = req.GetName()
	set.Replace = req.GetReplace()
	set.Paused = req.GetPaused()
	s.parseScheduleOwner(&v, req, set)
	set.DefaultOverlap = req.GetSpec().GetOverlap() == taskraftv1.OverlapPolicy_OVERLAP_POLICY_UNSPECIFIED && !s.isBelowLevel(&v, feature.LatestRuns)
	if err := s.checkScheduleOwnerLevel(ctx, set.App); err != nil {
		return nil, err
	}
	cmd := newCommand(ctx, &v, req.GetCall())
	cmd.Kind = &fsmpb.Command_SetSchedule{SetSchedule: set}
	s.finalizeSpecs(set.GetTask())
	if call := tokenCallFrom(ctx); call != nil && isWorkerDeclaration(call, req) && v.err() == nil {
		if denied := (&accessRequest{s: s, ctx: ctx, call: call}).checkStoreSchedule(req); denied != nil {
			return s.findAppliedSchedule(ctx, set, denied)
		}
	}
	s.warnOfTakeover(ctx, &v, set)
	res, sched, pos, err := s.changeSchedule(ctx, v, cmd, req.GetName())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.CreateScheduleResponse{
		Schedule: sched, Existing: res.Outcome == fsm.Existing, Warning: scheduleWarning(set), Warnings: v.warnings, Position: pos,
	}, nil
}

// warnOfTakeover adds a warning if the request replaces an existing schedule whose task has a
// different queue or kind, or takes it from its application. Without the warning, two programs
// that use the same schedule name would silently stop each other's tasks.
func (s *Server) warnOfTakeover(ctx context.Context, v *violations, set *fsmpb.SetSchedule) {
	if !set.Replace || set.Task == nil || set.Revision != "" {
		return
	}
	// If the read fails, only a warning is lost.
	_, _ = s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		old := m.Schedule(m.StoredScheduleName(set))
		if old == nil {
			return
		}
		if old.App != "" && !set.KeepOwner {
			v.warn(fmt.Sprintf("schedule %s was declared in the code of its workers, and no longer belongs to it: "+
				"the next worker that declares it in this queue replaces it again", old.Name))
		}
		if scheduleQueue(old) == set.Task.Queue && old.Task.GetKind() == set.Task.Kind {
			return
		}
		was := "another task"
		if newRowFilter(ctx, rights.Watch).allowsQueue(scheduleQueue(old)) {
			was = describeTask(old.Task.GetKind(), scheduleQueue(old))
		}
		v.warn(fmt.Sprintf("schedule %s has submitted %s, and now submits %s instead: if both are needed, give one schedule another name",
			set.Schedule, was, describeTask(set.Task.Kind, set.Task.Queue)))
	})
}

// GetSchedule returns one schedule with its next fire times.
func (s *Server) GetSchedule(ctx context.Context, req *taskraftv1.GetScheduleRequest) (*taskraftv1.GetScheduleResponse, error) {
	var v violations
	v.checkScheduleName("name", req.GetName())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	n := int(req.GetNext())
	if n < 0 || n > maxNextTimes {
		v.add("next", "got %d, want 0 to %d", n, maxNextTimes)
	}
	if n == 0 {
		n = defaultNextTimes
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	var found *fsm.Schedule
	var active []*fsm.Task
	var total int
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		found = m.Schedule(req.GetName())
		active, total = m.ActiveRuns(req.GetName(), fsm.KeepRuns)
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	if found == nil {
		return nil, outcomeError(fsm.NoSchedule, map[string]string{"schedule": req.GetName()})
	}
	out := s.toAPIScheduleWithOwner(found, n)
	addRuns(out, found.History, active, total)
	return &taskraftv1.GetScheduleResponse{Schedule: out, Position: s.position(pos)}, nil
}

// ListSchedules returns one page of schedules, sorted by name.
func (s *Server) ListSchedules(ctx context.Context, req *taskraftv1.ListSchedulesRequest) (*taskraftv1.ListSchedulesResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	after := v.parseNamePageToken(req.GetPageToken(), &scheduleNameRule)
	if err := v.err(); err != nil {
		return nil, err
	}
	var page []*fsm.Schedule
	out := &taskraftv1.ListSchedulesResponse{}
	visible := newRowFilter(ctx, rights.Watch)
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		for c := range m.SchedulesAfter(after) {
			if !visible.allowsQueue(scheduleQueue(c)) && !visible.caller.IsCreator(c.Maker) {
				continue
			}
			if len(page) == size {
				out.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(page[size-1].Name))
				return
			}
			page = append(page, c)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	var budget pageBudget
	for i, c := range page {
		row := s.toAPIScheduleWithOwner(c, 1)
		if !budget.add(row) { // large payloads have filled the page
			out.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(page[i-1].Name))
			break
		}
		out.Schedules = append(out.Schedules, row)
	}
	out.Position = s.position(pos)
	return out, nil
}

// PauseSchedule stops a schedule from firing.
func (s *Server) PauseSchedule(ctx context.Context, req *taskraftv1.PauseScheduleRequest) (*taskraftv1.PauseScheduleResponse, error) {
	c, pos, err := s.setPaused(ctx, req.GetName(), req.GetCall(), true)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.PauseScheduleResponse{Schedule: c, Position: pos}, nil
}

// ResumeSchedule resumes a paused schedule from the current time.
func (s *Server) ResumeSchedule(ctx context.Context, req *taskraftv1.ResumeScheduleRequest) (*taskraftv1.ResumeScheduleResponse, error) {
	c, pos, err := s.setPaused(ctx, req.GetName(), req.GetCall(), false)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.ResumeScheduleResponse{Schedule: c, Position: pos}, nil
}

func (s *Server) setPaused(ctx context.Context, name string, call *taskraftv1.Call, paused bool) (*taskraftv1.Schedule, *taskraftv1.Position, error) {
	var v violations
	cmd := newCommand(ctx, &v, call)
	cmd.Kind = &fsmpb.Command_PauseSchedule{PauseSchedule: &fsmpb.PauseSchedule{Schedule: name, Paused: paused}}
	_, c, pos, err := s.changeSchedule(ctx, v, cmd, name)
	return c, pos, err
}

// TriggerSchedule submits a schedule's task now.
func (s *Server) TriggerSchedule(ctx context.Context, req *taskraftv1.TriggerScheduleRequest) (*taskraftv1.TriggerScheduleResponse, error) {
	var v violations
	cmd := newCommand(ctx, &v, req.GetCall())
	trigger := &fsmpb.TriggerSchedule{Schedule: req.GetName()}
	cmd.Kind = &fsmpb.Command_TriggerSchedule{TriggerSchedule: trigger}
	if req.GetFireTime() != nil {
		trigger.FireTimes = []int64{v.parseFireTime("fire_time", req.GetFireTime()).UnixNano()}
	}
	res, _, pos, err := s.changeSchedule(ctx, v, cmd, req.GetName())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.TriggerScheduleResponse{Task: res.IDs[0], Position: pos}, nil
}

// DeleteSchedule deletes a schedule.
func (s *Server) DeleteSchedule(ctx context.Context, req *taskraftv1.DeleteScheduleRequest) (*taskraftv1.DeleteScheduleResponse, error) {
	var v violations
	cmd := newCommand(ctx, &v, req.GetCall())
	cmd.Kind = &fsmpb.Command_DeleteSchedule{DeleteSchedule: &fsmpb.DeleteSchedule{Schedule: req.GetName()}}
	_, _, pos, err := s.changeSchedule(ctx, v, cmd, req.GetName())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.DeleteScheduleResponse{Position: pos}, nil
}

// changeSchedule validates the name, proposes the change and returns the updated schedule, which is
// nil if it was deleted.
func (s *Server) changeSchedule(ctx context.Context, v violations, cmd *fsmpb.Command, name string) (res fsm.Result, c *taskraftv1.Schedule, at *taskraftv1.Position, err error) {
	v.checkScheduleName("name", name)
	if err := v.err(); err != nil {
		return res, nil, nil, err
	}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return res, nil, nil, s.toStatus(err)
	}
	if res.Outcome != fsm.Accepted && res.Outcome != fsm.Existing && res.Outcome != fsm.Duplicate {
		meta := map[string]string{"schedule": name}
		if len(res.IDs) == 1 && res.IDs[0] != 0 {
			meta["id"] = strconv.FormatUint(res.IDs[0], 10)
		}
		return res, nil, nil, outcomeError(res.Outcome, meta)
	}
	var after *fsm.Schedule
	read := func(m *fsm.Machine) {
		if set := cmd.GetSetSchedule(); set != nil {
			name = m.StoredScheduleName(set)
		}
		after = m.Schedule(name)
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, read); err != nil {
		return res, nil, nil, s.toStatus(err)
	}
	return res, s.toAPIScheduleWithOwner(after, defaultNextTimes), s.position(pos), nil
}

// toAPIScheduleWithOwner is toAPISchedule plus the name of the token that owns the schedule.
func (s *Server) toAPIScheduleWithOwner(c *fsm.Schedule, next int) *taskraftv1.Schedule {
	out := toAPISchedule(c, next)
	if c == nil || c.Maker == 0 {
		return out
	}
	known, _ := s.node.Tokens()
	if t := known.Numbered(c.Maker); t != nil {
		out.Owner = t.Name
	} else {
		out.OwnerRemoved = true
	}
	return out
}
