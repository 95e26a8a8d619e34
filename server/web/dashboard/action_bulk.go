package dashboard

import (
	"cmp"
	"slices"
)

// The states in which a task can be cancelled, changed and retried, respectively.
var (
	unfinishedStates = []string{"SCHEDULED", "READY", "RUNNING", "STOPPING"}
	waitingStates    = []string{"SCHEDULED", "READY"}
	retryableStates  = []string{"DEAD", "CANCELLED"}
)

// bulkAction is a button for all tasks that match a filter.
type bulkAction struct{ Verb, Text, Target string }

// Bulk returns the actions that would change some of the matching tasks.
func (p *taskListPage) Bulk() (out []bulkAction) {
	f := p.Filter
	if len(p.Tasks) == 0 || f.String() == "" || f.onlyArchived() {
		return nil
	}
	add := func(verb, text string, states ...string) {
		if len(f.States) > 0 {
			states = slices.DeleteFunc(slices.Clone(states), func(s string) bool { return !f.Has(s) })
		}
		if slices.ContainsFunc(states, func(s string) bool { return p.counts == nil || p.counts[s] > 0 }) {
			out = append(out, bulkAction{verb, text, f.withStates(states)})
		}
	}
	if len(f.States) == 0 {
		add("filter.retry", "Retry all that failed", "DEAD")
	} else {
		add("filter.retry", "Retry all that match", retryableStates...)
	}
	add("filter.now", "Run all now", "SCHEDULED")
	add("filter.priority", "Set priority", waitingStates...)
	add("filter.cancel", "Cancel all that match", unfinishedStates...)
	return out
}

// withStates returns the filter in the API's syntax, for a bulk action: with its states replaced,
// and without the term "archived".
func (f *taskFilter) withStates(states []string) string {
	narrow := *f
	narrow.States = states
	narrow.More = slices.DeleteFunc(slices.Clone(f.More), func(x *filterField) bool { return x.Name == "archived" })
	return narrow.String()
}

// Queue returns the queue that the filter selects, or "*" for all queues.
func (f *taskFilter) Queue() string { return cmp.Or(f.value("queue"), "*") }
