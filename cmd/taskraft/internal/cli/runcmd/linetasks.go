package runcmd

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLabelFilterBytes limits the label terms of a filter. The masters accept filters of 4,096
// bytes, and the rest is for the other terms.
const maxLabelFilterBytes = 3000

// listLineTasks yields the unarchived tasks that runs of the same command line have submitted,
// newest first. It yields the tasks in one of the given states, or in any state if none is given.
func (r *runner) listLineTasks(ctx context.Context, states ...string) iter.Seq2[*taskraftv1.Task, error] {
	tasks := r.client.List(ctx, r.plan.lineFilter(states...), client.WithLinearizable())
	if r.plan.hasLineLabel() {
		return tasks
	}
	return func(yield func(*taskraftv1.Task, error) bool) {
		isSameLine := map[uint64]bool{0: false} // by batch id, which is 0 for a task outside a batch
		for t, err := range tasks {
			if _, known := isSameLine[t.GetBatch()]; err == nil && !known {
				isSameLine[t.GetBatch()], err = r.hasLineInName(ctx, t.GetBatch())
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if isSameLine[t.GetBatch()] && !yield(t, nil) {
				return
			}
		}
	}
}

// newestLineSuccess returns the newest task of the same command line that has succeeded, or nil.
func (r *runner) newestLineSuccess(ctx context.Context) (*taskraftv1.Task, error) {
	if !r.plan.hasLineLabel() {
		for t, err := range r.listLineTasks(ctx, "SUCCEEDED") {
			return t, err
		}
		return nil, nil
	}
	page, _, err := r.client.ListPage(ctx, r.plan.lineFilter("SUCCEEDED"), 1, "", client.WithLinearizable())
	if len(page) == 0 {
		return nil, err
	}
	return page[0], err
}

// hasLineInName reports whether the name of a batch marks it as a run of the same command line.
func (r *runner) hasLineInName(ctx context.Context, batchID uint64) (bool, error) {
	b, err := r.client.Batch(ctx, batchID)
	if isUnavailableRun(err) {
		return false, nil
	}
	return runs.ParseMarks(nil, b.GetName()).Line == r.plan.lineDigest, err
}

// isUnavailableRun reports whether err means that a run belongs to another user, or finished long
// ago.
func isUnavailableRun(err error) bool {
	return errors.Is(err, client.ErrNotAllowed) || exit.HasReason(err, reason.BatchNotFound)
}

func (p *runPlan) hasLineLabel() bool { return p.base.Labels[runs.LineLabel] != "" }

// lineFilter returns a filter that matches the unarchived tasks of the same command line in the
// given states. If the tasks have no room for runs.LineLabel, the filter has the user's own
// labels instead, which are a part of the command line. It can then match other tasks too.
func (p *runPlan) lineFilter(states ...string) string {
	labels := map[string]string{runs.LineLabel: p.lineDigest}
	if !p.hasLineLabel() {
		clear(labels)
		for _, key := range slices.Sorted(maps.Keys(p.base.Labels)) {
			labels[key] = p.base.Labels[key]
			if len(client.TaskFilter{Labels: labels}.String()) > maxLabelFilterBytes {
				delete(labels, key)
			}
		}
	}
	return client.TaskFilter{Queue: p.queue(), Labels: labels, States: states, Archived: new(false)}.String()
}
