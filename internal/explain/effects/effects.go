package effects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DescribeRelation returns what an action does to the tasks that it reaches in one way, as a phrase without a
// subject.
func DescribeRelation(relation taskraftv1.TaskRelation, action taskraftv1.TaskAction) string {
	verb := "cancelled"
	if action == taskraftv1.TaskAction_ACTION_RETRY {
		verb = "retried"
	}
	switch relation {
	case taskraftv1.TaskRelation_RELATION_DEPENDENT:
		return verb + " with a task that they depend on"
	case taskraftv1.TaskRelation_RELATION_CHILD:
		return verb + " with their workflow or broadcast"
	case taskraftv1.TaskRelation_RELATION_CALLER:
		return "told that a child task has failed"
	case taskraftv1.TaskRelation_RELATION_RELEASED:
		return "no longer held back by a task that they depend on"
	case taskraftv1.TaskRelation_RELATION_CALLBACK:
		return "submitted as callbacks"
	case taskraftv1.TaskRelation_RELATION_AWAITED:
		return "left to finish their attempt before their saga compensates"
	}
	return "selected"
}

// DescribeSagas returns a sentence about the sagas that will compensate, in lower case and without a full
// stop. It returns "" if there are none.
func DescribeSagas(p *taskraftv1.PreviewTasksResponse) string {
	switch p.GetSagas() {
	case 0:
		return ""
	case 1:
		return "1 saga will run its compensations"
	}
	return fmt.Sprintf("%d sagas will run their compensations", p.GetSagas())
}

// DescribeSkipped returns a sentence about skipped tasks, in lower case and without a full stop.
func DescribeSkipped(s *taskraftv1.SkippedTasks) string {
	if s.GetCount() == 1 {
		return "1 task is skipped, because " + s.GetReason()
	}
	return fmt.Sprintf("%d tasks are skipped, each because %s", s.GetCount(), s.GetReason())
}

// DescribeScheduled returns a text such as "40 delayed" for each reason why some of the tasks are SCHEDULED.
func DescribeScheduled(counts *taskraftv1.ScheduledCounts) (texts []string) {
	for _, reason := range scheduled.Reasons {
		if n := reason.Count(counts); n > 0 {
			texts = append(texts, fmt.Sprintf("%d %s", n, reason.Label))
		}
	}
	return texts
}

// CountRelated returns how many tasks an action reaches in addition to the selected ones.
func CountRelated(p *taskraftv1.PreviewTasksResponse) (n uint64) {
	for _, g := range p.GetAffected() {
		if g.GetRelation() != taskraftv1.TaskRelation_RELATION_SELECTED {
			n += g.GetCount()
		}
	}
	return n
}

// Add adds the preview p to total, for an action on several filters that match different tasks. Only an action
// on one filter is reversible. total takes over parts of p.
func Add(total, p *taskraftv1.PreviewTasksResponse) {
	total.Reversible = p.GetReversible() && total.Count == 0
	total.UndoFilter = p.GetUndoFilter()
	total.Count += p.GetCount()
	total.Sagas += p.GetSagas()
	total.Warnings = append(total.Warnings, p.GetWarnings()...)
	total.Tasks = append(total.Tasks, p.GetTasks()...)
	slices.SortFunc(total.Tasks, func(a, b *taskraftv1.Task) int { return cmp.Compare(b.GetId(), a.GetId()) })
	if p.GetLastFinishTime().AsTime().After(total.GetLastFinishTime().AsTime()) {
		total.LastFinishTime = p.GetLastFinishTime()
	}
	for _, g := range p.GetAffected() {
		isSame := func(x *taskraftv1.AffectedTasks) bool {
			return x.Queue == g.Queue && x.State == g.State && x.Relation == g.Relation
		}
		if i := slices.IndexFunc(total.Affected, isSame); i >= 0 {
			total.Affected[i].Count += g.Count
		} else {
			total.Affected = append(total.Affected, g)
		}
	}
	slices.SortStableFunc(total.Affected, func(a, b *taskraftv1.AffectedTasks) int { return cmp.Compare(a.Relation, b.Relation) })
	for _, s := range p.GetSkipped() {
		if i := slices.IndexFunc(total.Skipped, func(x *taskraftv1.SkippedTasks) bool { return x.Reason == s.Reason }); i >= 0 {
			total.Skipped[i].Count += s.Count
		} else {
			total.Skipped = append(total.Skipped, s)
		}
	}
	a, b := total.GetScheduledFor(), p.GetScheduledFor()
	total.ScheduledFor = &taskraftv1.ScheduledCounts{
		Delay: a.GetDelay() + b.GetDelay(), Retry: a.GetRetry() + b.GetRetry(), Snooze: a.GetSnooze() + b.GetSnooze(),
		Parents: a.GetParents() + b.GetParents(), Workflow: a.GetWorkflow() + b.GetWorkflow(),
	}
}
