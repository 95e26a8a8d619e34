package checker

import (
	"slices"
	"time"
)

const (
	// sessionTTL is how long a silent worker keeps its tasks in these runs.
	sessionTTL = 10 * time.Second
	// maxHeartbeatAge is how long before a fault the last heartbeat may have come at most.
	maxHeartbeatAge = sessionTTL / 4
	// measurementSlack is what measuring costs: masters apply an entry one after the other.
	measurementSlack = 200 * time.Millisecond
	// maxReconnectDelay is how long a worker may take to find the leader after a partition has healed.
	maxReconnectDelay = sessionTTL / 2
)

// checkExpiries looks at when, by the clock on the wall, sessions expired (S7): never
// within a TTL of the first entry of a leader's term, and only those of workers that
// a fault had silenced, a TTL after their last heartbeat.
func (r *Report) checkExpiries(h *History, log []Entry) {
	appliedAt := firstApplyTimes(h)
	termStarts := make(map[uint64]int64) // by term: when its first entry was applied
	workers := make(map[uint64]string)
	for _, run := range h.Runs {
		workers[run.Fence] = run.Worker
	}
	opened := make(map[uint64]int64)    // by session
	sessions := make(map[uint64]uint64) // session by fence
	for _, e := range log {
		when := appliedAt[e.Index]
		if when == 0 {
			continue // written before entries had a time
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
			// An assignment with this cause gives a task back to the worker that had lost it, which may be at any time.
			if v.Cause != "expired" || v.Fence == 0 || v.Kind != "ready" {
				continue
			}
			r.Counts["expiry with a time"]++
			if termAge := time.Duration(when - termStarts[e.Term]); termAge < sessionTTL-measurementSlack {
				r.add("S7", "entry %d: task %d is taken from its worker %v after the first entry of term %d, less than a TTL", e.Index, v.Task, termAge, e.Term)
			}
			worker, ran := workers[v.Fence]
			if !ran {
				continue // never begun
			}
			if silent, hit := silenceDuration(h.Faults, worker, opened[sessions[v.Fence]], when); !hit {
				r.add("S7", "entry %d: task %d is taken from %s, whom no fault had hit", e.Index, v.Task, worker)
			} else if silent < sessionTTL-maxHeartbeatAge-measurementSlack {
				r.add("S7", "entry %d: task %d is taken from %s %v after a fault hit it, less than a TTL after its last heartbeat", e.Index, v.Task, worker, silent)
			}
		}
	}
}

// firstApplyTimes returns when each entry was applied by the first master to do so.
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

// processEndingFaults are the faults after which a worker's process is another, with another session.
var processEndingFaults = []string{"kill worker", "lose worker"}

// silenceDuration returns for how long a worker had been silent in a session that was opened at
// one time and expired at another, and whether a fault had hit it at all. A killed
// process never speaks again in its session; one that was frozen may have, until the
// newest fault.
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

// silentFrom returns when a worker that a fault hit at start was last able to send a heartbeat:
// at start, or at the beginning of a partition from which it had not yet returned.
func silentFrom(faults []Fault, worker string, start int64) int64 {
	for _, f := range faults {
		if slices.Contains(f.CutOff, worker) && f.Start < start && start <= f.End+int64(maxReconnectDelay) {
			return silentFrom(faults, worker, f.Start)
		}
	}
	return start
}
