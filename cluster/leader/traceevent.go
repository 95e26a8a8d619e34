package leader

import (
	"log/slog"

	"github.com/taskraft/taskraft/fsm"
)

// TraceEvent is a change in the life of a task that is traced, or that a schedule
// submitted.
type TraceEvent struct {
	Kind  fsm.EventKind
	Cause fsm.Cause
	Fence uint64    // of the attempt that the change is about, if any
	Task  *fsm.Task // frozen, as the change left it
}

// maxQueuedTraceEvents is how many events may wait for Config.TraceEvents.
const maxQueuedTraceEvents = 8192

// traceEventQueue passes changes under this node's leadership to Config.TraceEvents, outside
// of Apply. Nothing waits for that function: events that it cannot take in time are lost,
// and counted.
type traceEventQueue struct {
	events chan TraceEvent // nil: Config.TraceEvents is not set
	warned bool            // the loss was logged
}

// queueTraceEvents queues the trace events of one entry. Called in log order with State.mu
// held for writing.
func (e *Engine) queueTraceEvents(a *fsm.Applied) {
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Task == nil || ev.Kind == fsm.TaskTrimmed || ev.Due || ev.Task.Extras == nil || ev.Task.Extras.Trace == nil && ev.Task.Extras.Schedule == "" {
			continue
		}
		select {
		case e.traceEvents.events <- TraceEvent{ev.Kind, ev.Cause, ev.Fence, ev.Task}:
		default:
			e.counters.droppedTraceEvents.Add(1)
		}
	}
}

// sendTraceEvents calls Config.TraceEvents until the engine has stopped and no event is
// left.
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

// warnIfTraceEventsDropped warns once that traces have gaps; the counter continues.
func (e *Engine) warnIfTraceEventsDropped() {
	if n := e.counters.droppedTraceEvents.Load(); n > 0 && !e.traceEvents.warned {
		e.traceEvents.warned = true
		e.log.Warn("more traced tasks than can be observed: traces have holes", slog.Uint64("lost", n))
	}
}
