package leader

import "sync/atomic"

// counters holds the engine's totals since the process started, for Status and metrics.
type counters struct {
	entries, commands         atomic.Uint64 // entries and commands proposed
	assigns, assigned         atomic.Uint64 // Assign commands, and the tasks that they assigned
	reports                   atomic.Uint64 // completions, failures and releases from streams
	ticks, readRounds         atomic.Uint64
	attaches, expiredSessions atomic.Uint64
	heartbeats                atomic.Uint64
	overloaded, slowConsumers atomic.Uint64
	reattachRequests          atomic.Uint64
	droppedTraceEvents        atomic.Uint64 // events that never reached Config.TraceEvents
}

// Counters returns the engine's counters by name.
func (e *Engine) Counters() map[string]uint64 {
	c := &e.counters
	return map[string]uint64{
		"entries":              c.entries.Load(),
		"commands":             c.commands.Load(),
		"assign_commands":      c.assigns.Load(),
		"assigned":             c.assigned.Load(),
		"reports":              c.reports.Load(),
		"ticks":                c.ticks.Load(),
		"read_rounds":          c.readRounds.Load(),
		"attaches":             c.attaches.Load(),
		"sessions_expired":     c.expiredSessions.Load(),
		"heartbeats":           c.heartbeats.Load(),
		"proposals_overloaded": c.overloaded.Load(),
		"slow_consumers":       c.slowConsumers.Load(),
		"attach_again":         c.reattachRequests.Load(),
		"steps_unobserved":     c.droppedTraceEvents.Load(),
	}
}
