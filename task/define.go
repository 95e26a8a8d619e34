package task

import (
	"cmp"
	"maps"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// Option modifies a task before it is submitted. It can set the queue, delay, priority or any other
// field of client.Task, except that the kind, payload and content type come from the Definition.
//
// A map that an option assigns to Labels, Require or Needs adds to the entries of earlier options.
// To remove an entry, delete it from the task's map. To remove all, assign nil.
type Option func(*client.Task)

func (o Option) apply(t *client.Task) {
	labels, require, needs := t.Labels, t.Require, t.Needs
	o(t)
	t.Labels = mergeMaps(labels, t.Labels)
	t.Require = mergeMaps(require, t.Require)
	t.Needs = mergeMaps(needs, t.Needs)
}

// mergeMaps returns the entries of both maps, or nil if later is nil. The result is a new map, so
// that the next option cannot change a map that the application shares between tasks.
func mergeMaps[V any](earlier, later map[string]V) map[string]V {
	if later == nil {
		return nil
	}
	merged := make(map[string]V, len(earlier)+len(later))
	maps.Copy(merged, earlier)
	maps.Copy(merged, later)
	return merged
}

// Definition is a task kind together with its handler's input and output types. It is safe for
// concurrent use.
type Definition[In, Out any] struct {
	kind  string
	codec Codec
	opts  []Option

	limit       worker.Limit
	isRetryable func(error) bool // nil if every error is
}

// Define creates a Definition. The options apply to every task of the kind, and the options of an
// individual submit take precedence.
func Define[In, Out any](kind string, opts ...Option) *Definition[In, Out] {
	if kind == "" {
		panic("task: a Definition needs a kind")
	}
	return &Definition[In, Out]{kind: kind, codec: JSON, opts: opts}
}

// WithCodec returns a copy of the Definition with another codec. Producers and workers must use the
// same codec.
func (d *Definition[In, Out]) WithCodec(c Codec) *Definition[In, Out] {
	clone := *d
	clone.codec = c
	return &clone
}

// WithLimit returns a copy of the Definition with a limit that applies across all workers. A worker
// announces the limit if it has the handler of that copy.
//
//	var Sync = task.Define[Account, Report]("sync").WithLimit(worker.Limit{MaxRunning: 3})
func (d *Definition[In, Out]) WithLimit(limit worker.Limit) *Definition[In, Out] {
	clone := *d
	clone.limit = limit
	return &clone
}

// WithRetryIf returns a copy of the Definition whose tasks are retried only after the errors for which
// isRetryable returns true. Any other error makes the task DEAD. See worker.RetryIf.
func (d *Definition[In, Out]) WithRetryIf(isRetryable func(error) bool) *Definition[In, Out] {
	clone := *d
	clone.isRetryable = isRetryable
	return &clone
}

// Kind returns the name of the kind.
func (d *Definition[In, Out]) Kind() string { return d.kind }

// defaultQueue returns the queue that the options passed to Define select. To find it, it applies
// those options to an empty task.
//
// It returns "" if an option panics. That can happen in a worker, if the option uses state that is
// set up only in the processes that submit tasks.
func (d *Definition[In, Out]) defaultQueue() string {
	defer func() { _ = recover() }()
	var t client.Task
	for _, set := range d.opts {
		set(&t)
	}
	return cmp.Or(t.Queue, "default")
}
