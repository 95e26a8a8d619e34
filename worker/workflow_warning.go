package worker

import (
	"context"
	"fmt"
	"sync"
)

// maxTaskWarnings bounds the entries of a taskWarnings. When it is full, warnings may be repeated.
const maxTaskWarnings = 10_000

// taskWarnings remembers the warnings that a worker has given about tasks, because every replay
// finds their causes again.
type taskWarnings struct {
	mu    sync.Mutex
	given map[taskWarning]bool
}

type taskWarning struct {
	task  uint64
	topic string
}

// add remembers a warning, and reports whether it is new.
func (w *taskWarnings) add(warning taskWarning) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.given[warning] {
		return false
	}
	if len(w.given) >= maxTaskWarnings {
		clear(w.given)
	}
	mapPut(&w.given, warning, true)
	return true
}

// warnOnce writes a warning to the worker's log and to the output of the handler's task. It does
// nothing if the worker has already warned about that topic for the task.
func warnOnce(ctx context.Context, topic, text string) {
	w, t := recorderFrom(ctx).w, TaskOf(ctx)
	isNew := w.warnings.add(taskWarning{t.ID, topic})
	if isNew {
		fmt.Fprintln(Output(ctx, Stderr), text)
		w.log.WarnContext(ctx, "workflow needs attention", "worker", t.Worker, "task", t.ID, "kind", t.Kind, "err", text)
	}
}
