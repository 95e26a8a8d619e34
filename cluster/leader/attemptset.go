package leader

import (
	"slices"
	"time"
)

// attemptSet is the set of attempts that a stream's session holds, and what its worker can
// know about it. Heartbeats carry a count and a hash of what the worker holds; the leader
// compares them with this set.
type attemptSet struct {
	fences map[uint64]struct{}
	hash   uint64 // XOR of splitmix64 of the fences

	// sentDigests has the state of the set after each delivery, starting with the last one before
	// the previous heartbeat. Deliveries arrive in order, so a worker in step matches one
	// of them.
	sentDigests []attemptDigest
	overflowed  bool // sent became too long: the next heartbeat proves nothing

	aborted    map[uint64]time.Duration // told to stop, not yet reported: the worker may list them or not
	mismatches int
}

type attemptDigest struct {
	n    int
	hash uint64
}

const (
	maxSentDigests = 1024
	// abortGracePeriod is how long an aborted execution excuses a mismatch.
	abortGracePeriod = 30 * time.Second
)

func (a *attemptSet) len() int { return len(a.fences) }

func (a *attemptSet) has(fence uint64) bool {
	_, ok := a.fences[fence]
	return ok
}

// init starts with the fences that the worker lists when it attaches.
func (a *attemptSet) init(listed map[uint64]struct{}) {
	a.fences = make(map[uint64]struct{}, len(listed))
	var hash uint64
	for f := range listed {
		hash ^= splitmix64(f)
	}
	a.sentDigests = append(a.sentDigests, attemptDigest{len(listed), hash})
}

func (a *attemptSet) add(fence uint64) {
	before := len(a.fences)
	if a.fences[fence] = struct{}{}; len(a.fences) > before {
		a.hash ^= splitmix64(fence)
	}
}

func (a *attemptSet) remove(fence uint64) bool {
	before := len(a.fences)
	if delete(a.fences, fence); len(a.fences) == before {
		return false
	}
	a.hash ^= splitmix64(fence)
	return true
}

func (a *attemptSet) markAborted(fence uint64, now time.Duration) {
	if a.aborted == nil {
		a.aborted = make(map[uint64]time.Duration)
	}
	a.aborted[fence] = now
}

// markSent notes that the worker is now sent everything up to this state.
func (a *attemptSet) markSent() {
	digest := attemptDigest{len(a.fences), a.hash}
	if a.sentDigests[len(a.sentDigests)-1] == digest {
		return
	}
	if len(a.sentDigests) == maxSentDigests {
		a.sentDigests, a.overflowed = a.sentDigests[:0], true
	}
	a.sentDigests = append(a.sentDigests, digest)
}

// checkHeartbeat compares the set with a heartbeat. It reports whether the worker should attach
// again: the sets differed in two heartbeats in a row.
func (a *attemptSet) checkHeartbeat(n int, hash uint64, now time.Duration) bool {
	match := slices.Contains(a.sentDigests, attemptDigest{n, hash})
	a.sentDigests = append(a.sentDigests[:0], a.sentDigests[len(a.sentDigests)-1])
	for f, at := range a.aborted {
		if now-at > abortGracePeriod {
			delete(a.aborted, f)
		}
	}
	if match || a.overflowed || len(a.aborted) > 0 {
		a.overflowed, a.mismatches = false, 0
		return false
	}
	a.mismatches++
	return a.mismatches >= 2
}

// splitmix64 is the mixer that workers use as well (Steele, Lea and Flood).
func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
