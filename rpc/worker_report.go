package rpc

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ReportTasks reports many attempts of a polling worker, and closes its session if the request says
// goodbye. Each kind of report is proposed as one command. A retry after a lost response is safe,
// because the reports that were applied are recognized as duplicates.
func (s *Server) ReportTasks(ctx context.Context, req *taskraftv1.ReportTasksRequest) (*taskraftv1.ReportTasksResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	if n := len(req.GetCompletions()) + len(req.GetFailures()) + len(req.GetReleases()); n > fsm.MaxSlots {
		v.add("completions", "got %d reports, want at most %d", n, fsm.MaxSlots)
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	ctx = withPinnedToken(ctx)
	r, err := s.parseReports(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &taskraftv1.ReportTasksResponse{Outcomes: r.outcomes, Position: s.position(s.node.Position())}
	for _, cmd := range r.commands(req.GetWorkerId(), req.GetBootId()) {
		cmd.Principal = workerPrincipal(ctx, req.GetWorkerId())
		res, pos, err := s.node.Propose(ctx, cmd)
		if err != nil {
			return nil, s.toStatus(err)
		}
		if !r.setOutcomes(cmd, res) {
			return nil, outcomeError(res.Outcome, nil)
		}
		out.Position = s.position(pos)
	}
	if req.GetGoodbye() {
		return out, s.closeSession(ctx, req.GetWorkerId(), req.GetBootId())
	}
	return out, nil
}

// workerReports holds the reports of one request, grouped by the kind of command that carries them.
type workerReports struct {
	outcomes []*taskraftv1.OutcomeReply // in the order of the request

	completions []*fsmpb.Completion
	failures    []*fsmpb.Failure
	releases    []*fsmpb.Handback
	// outcomeIndexes maps each report to its position in outcomes. Element 0 parallels completions,
	// element 1 failures, and element 2 releases.
	outcomeIndexes [3][]int
}

func (s *Server) parseReports(ctx context.Context, req *taskraftv1.ReportTasksRequest) (*workerReports, error) {
	r := new(workerReports)
	for _, c := range req.GetCompletions() {
		item := new(fsmpb.Completion)
		err := s.parseCompletion(item, c)
		if err == nil {
			err = s.authorizeFollowUps(ctx, c)
		}
		if followUpErr, ok := errors.AsType[followUpError](err); ok {
			failed, err := s.toPermanentFailure(c, followUpErr)
			if err != nil {
				return nil, err
			}
			r.addFailure(c.GetTask(), c.GetFence(), failed)
			continue
		}
		if err != nil {
			return nil, err
		}
		s.finalizeSpecs(item.FollowUp...)
		r.addOutcomeSlot(0, c.GetTask(), c.GetFence())
		r.completions = append(r.completions, item)
	}
	for _, f := range req.GetFailures() {
		failed, err := s.parseFailureReport(ctx, f)
		if err != nil {
			return nil, err
		}
		r.addFailure(f.GetTask(), f.GetFence(), failed)
	}
	for _, h := range req.GetReleases() {
		r.addOutcomeSlot(2, h.GetTask(), h.GetFence())
		r.releases = append(r.releases, s.parseReleaseReport(ctx, h))
	}
	return r, nil
}

// addOutcomeSlot appends an empty outcome for an attempt to r.outcomes, and records its position so
// that setOutcomes can fill it in. list tells where the caller appends the attempt's report next: 0
// for completions, 1 for failures and 2 for releases.
func (r *workerReports) addOutcomeSlot(list int, task, fence uint64) {
	r.outcomeIndexes[list] = append(r.outcomeIndexes[list], len(r.outcomes))
	r.outcomes = append(r.outcomes, &taskraftv1.OutcomeReply{Task: task, Fence: fence})
}

func (r *workerReports) addFailure(task, fence uint64, failed *fsmpb.Failure) {
	r.addOutcomeSlot(1, task, fence)
	r.failures = append(r.failures, failed)
}

// commands returns up to three commands: one each for the completions, the failures and the
// releases, if there are any.
func (r *workerReports) commands(worker, boot string) (out []*fsmpb.Command) {
	if len(r.completions) > 0 {
		out = append(out, &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: worker, Boot: boot, Items: r.completions}}})
	}
	if len(r.failures) > 0 {
		out = append(out, &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: worker, Boot: boot, Items: r.failures}}})
	}
	if len(r.releases) > 0 {
		out = append(out, &fsmpb.Command{Kind: &fsmpb.Command_Release{Release: &fsmpb.Release{Worker: worker, Boot: boot, Items: r.releases}}})
	}
	return out
}

// setOutcomes fills in the outcomes of a command's items. It returns false if the whole command was
// rejected.
func (r *workerReports) setOutcomes(cmd *fsmpb.Command, res fsm.Result) bool {
	list := 0
	switch cmd.Kind.(type) {
	case *fsmpb.Command_Fail:
		list = 1
	case *fsmpb.Command_Release:
		list = 2
	}
	if len(res.Outcomes) != len(r.outcomeIndexes[list]) {
		return false
	}
	for i, at := range r.outcomeIndexes[list] {
		r.outcomes[at].Outcome = toAPIOutcome(res.Outcomes[i])
	}
	return true
}

// closeSession closes the session of a worker process. It succeeds if the process has no session,
// because the worker has then already left.
func (s *Server) closeSession(ctx context.Context, worker, boot string) error {
	var session uint64
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		if rec := m.SessionOf(worker); rec != nil && rec.Boot == boot {
			session = rec.ID
		}
	})
	var res fsm.Result
	if err == nil && session != 0 {
		res, _, err = s.node.Propose(ctx, &fsmpb.Command{
			Principal: workerPrincipal(ctx, worker), Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: session}},
		})
	}
	switch {
	case err != nil:
		return s.toStatus(err)
	case res.Outcome == fsm.OtherToken, res.Outcome == fsm.TokenChanged:
		return outcomeError(res.Outcome, nil)
	}
	return nil
}
