package leader

import (
	"log/slog"

	"github.com/taskraft/taskraft/fsm"
)

// TraceEvent is a state change of a task that is traced, or that a schedule submitted.
type TraceEvent struct {
	Kind  fsm.EventKind
	Cause fsm.Cause
	Fence uint64    // fence of the affected attempt, if any
	Task  *fsm.Task // immutable record of the task after the change
}

// maxQueuedTraceEvents is the capacity of the queue in front of Config.TraceEvents.
const maxQueuedTraceEvents = 8192

// traceEventQueue passes the events of this master's terms as the leader to Config.TraceEvents, on
// a separate goroutine. Applying entries never waits for that callback. Events that do not fit into
// the queue are dropped and counted.
type traceEventQueue struct {
	events chan TraceEvent // nil if Config.TraceEvents is not set
	warned bool            // dropped events have been logged
}

// queueTraceEvents queues the trace events of one entry. It is called in log order, with State.mu
// held for writing.
func (e *Engine) queueTraceEvents(a *fsm.Applied) {
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Task == nil || ev.Kind == fsm.TaskTrimmed || ev.Due || ev.Task.Extras == nil || (ev.Task.Extras.Trace == nil && ev.Task.Extras.Schedule == "") {
			continue
		}
		select {
		case e.traceEvents.events <- TraceEvent{ev.Kind, ev.Cause, ev.Fence, ev.Task}:
		default:
			e.counters.droppedTraceEvents.Add(1)
		}
	}
}

// sendTraceEvents passes queued events to Config.TraceEvents until the engine has stopped and the
// queue is empty.
func (e *Engine) sendTraceEvents() {
	for {
		select {
		case s := <-e.traceEvents.events:
			e.cfg.TraceEvents(s)
			e.warnIfTraceEventsDropped()
		case <-e.stopping:
			for {
				select {
				case s := <-e.traceEvents.events:
					e.cfg.TraceEvents(s)
				default:
					return
				}
			}
		}
	}
}

// warnIfTraceEventsDropped logs a warning the first time that events have been dropped. Later drops
// are only counted.
func (e *Engine) warnIfTraceEventsDropped() {
	if n := e.counters.droppedTraceEvents.Load(); n > 0 && !e.traceEvents.warned {
		e.traceEvents.warned = true
		e.log.Warn("dropped trace events because the queue is full; traces will have gaps", slog.Uint64("lost", n))
	}
}
