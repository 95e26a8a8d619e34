package checker

import (
	"slices"
	"time"
)

const (
	// sessionTTL is how long a worker that sends no heartbeats keeps its tasks in these runs.
	sessionTTL = 10 * time.Second
	// maxHeartbeatAge is the longest time between a worker's last heartbeat and a fault.
	maxHeartbeatAge = sessionTTL / 4
	// measurementSlack allows for imprecise times, because masters apply an entry at different
	// moments.
	measurementSlack = 200 * time.Millisecond
	// maxReconnectDelay is how long a worker may take to find the leader after a partition has
	// healed.
	maxReconnectDelay = sessionTTL / 2
)

// checkExpiries checks the wall-clock times at which sessions expired (S7). No session may expire
// within a TTL of the first entry of a leader's term. A session may expire only if a fault hit its
// worker, and no sooner than a TTL after the last heartbeat.
func (r *Report) checkExpiries(h *History, log []Entry) {
	appliedAt := firstApplyTimes(h)
	termStarts := make(map[uint64]int64) // when each term's first entry was applied
	workers := make(map[uint64]string)
	for _, run := range h.Runs {
		workers[run.Fence] = run.Worker
	}
	opened := make(map[uint64]int64)    // when each session was opened
	sessions := make(map[uint64]uint64) // session by fence
	for _, e := range log {
		when := appliedAt[e.Index]
		if when == 0 {
			continue // the record has no timestamp
		}
		if termStarts[e.Term] == 0 {
			termStarts[e.Term] = when
		}
		for _, v := range e.Events {
			switch v.Kind {
			case "session_opened":
				opened[v.Session] = when
			case "assigned":
				sessions[v.Fence] = v.Session
			}
			// An "assigned" event with this cause returns a task to the worker that had lost it.
			// That may happen at any time.
			if v.Cause != "expired" || v.Fence == 0 || v.Kind != "ready" {
				continue
			}
			r.Counts["expiry with a time"]++
			if termAge := time.Duration(when - termStarts[e.Term]); termAge < sessionTTL-measurementSlack {
				r.add("S7", "entry %d: task %d is taken from its worker %v after the first entry of term %d, less than a TTL", e.Index, v.Task, termAge, e.Term)
			}
			worker, ran := workers[v.Fence]
			if !ran {
				continue // the attempt never started
			}
			if silent, hit := silenceDuration(h.Faults, worker, opened[sessions[v.Fence]], when); !hit {
				r.add("S7", "entry %d: task %d is taken from %s, whom no fault had hit", e.Index, v.Task, worker)
			} else if silent < sessionTTL-maxHeartbeatAge-measurementSlack {
				r.add("S7", "entry %d: task %d is taken from %s %v after a fault hit it, less than a TTL after its last heartbeat", e.Index, v.Task, worker, silent)
			}
		}
	}
}

// firstApplyTimes returns, by log index, the earliest time at which any master applied the entry.
func firstApplyTimes(h *History) map[uint64]int64 {
	at := make(map[uint64]int64)
	for _, log := range h.Applied {
		for _, e := range log {
			if old := at[e.Index]; e.At != 0 && (old == 0 || e.At < old) {
				at[e.Index] = e.At
			}
		}
	}
	return at
}

// processEndingFaults lists the faults after which a worker has a new process and a new session.
var processEndingFaults = []string{"kill worker", "lose worker"}

// silenceDuration returns how long a worker had been silent when its session expired, and whether
// any fault had hit the worker. A killed process sends no further heartbeat in its session. A
// frozen process may have sent heartbeats until the latest fault.
func silenceDuration(faults []Fault, worker string, opened, expired int64) (silent time.Duration, hit bool) {
	for _, f := range faults {
		if f.Target != worker || f.Start > expired {
			continue
		}
		since := time.Duration(expired - silentFrom(faults, worker, f.Start))
		if f.Start > opened && slices.Contains(processEndingFaults, f.Kind) {
			return since, true
		}
		if !hit || since < silent {
			silent, hit = since, true
		}
	}
	return silent, hit
}

// silentFrom returns the last time at which a worker could send a heartbeat before a fault hit it
// at start. That is start, or the start of a partition after which the worker may not have
// reconnected yet.
func silentFrom(faults []Fault, worker string, start int64) int64 {
	for _, f := range faults {
		if slices.Contains(f.CutOff, worker) && f.Start < start && start <= f.End+int64(maxReconnectDelay) {
			return silentFrom(faults, worker, f.Start)
		}
	}
	return start
}
