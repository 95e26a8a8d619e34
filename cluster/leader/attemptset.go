package leader

import (
	"slices"
	"time"
)

// attemptSet tracks the attempts that a stream's session holds, in order to detect a worker that is
// out of sync. Each heartbeat carries the count and the hash of the worker's attempts, which the
// leader compares with this set.
type attemptSet struct {
	fences map[uint64]struct{}
	// hash is the XOR of the splitmix64 hashes of all fencing tokens in the set.
	hash uint64

	// sentChecksums holds the size and hash that the set had after each delivery to the worker. It
	// starts with the last delivery before the previous heartbeat. Deliveries arrive in order, so
	// the heartbeat of a worker that is in sync matches one of the elements.
	sentChecksums []attemptSetChecksum
	// checksumsTruncated is set if sentChecksums reached its size limit and lost elements. The next
	// heartbeat then cannot be checked.
	checksumsTruncated bool

	// aborted holds the attempts that the worker was told to abort and has not reported yet. It
	// maps each fencing token to the time of the abort, on the clock of sessionNow. A heartbeat may
	// or may not include such an attempt.
	aborted              map[uint64]time.Duration
	mismatchedHeartbeats int
}

type attemptSetChecksum struct {
	n    int
	hash uint64
}

const (
	maxSentChecksums = 1024
	// abortGracePeriod is how long after an abort the leader tolerates heartbeats whose attempts
	// differ from its own set.
	abortGracePeriod = 30 * time.Second
)

func (a *attemptSet) len() int { return len(a.fences) }

func (a *attemptSet) has(fence uint64) bool {
	_, ok := a.fences[fence]
	return ok
}

// init prepares an empty set. listed holds the fencing tokens that the worker listed when it
// attached. Their count and hash become the first checksum that a heartbeat may match.
func (a *attemptSet) init(listed map[uint64]struct{}) {
	a.fences = make(map[uint64]struct{}, len(listed))
	var hash uint64
	for f := range listed {
		hash ^= splitmix64(f)
	}
	a.sentChecksums = append(a.sentChecksums, attemptSetChecksum{len(listed), hash})
}

func (a *attemptSet) add(fence uint64) {
	before := len(a.fences)
	a.fences[fence] = struct{}{}
	if len(a.fences) > before {
		a.hash ^= splitmix64(fence)
	}
}

func (a *attemptSet) remove(fence uint64) bool {
	before := len(a.fences)
	delete(a.fences, fence)
	if len(a.fences) == before {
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

// markSent records that all changes to the set so far are being delivered to the worker.
func (a *attemptSet) markSent() {
	checksum := attemptSetChecksum{len(a.fences), a.hash}
	if a.sentChecksums[len(a.sentChecksums)-1] == checksum {
		return
	}
	if len(a.sentChecksums) == maxSentChecksums {
		a.sentChecksums, a.checksumsTruncated = a.sentChecksums[:0], true
	}
	a.sentChecksums = append(a.sentChecksums, checksum)
}

// checkHeartbeat compares the count and hash in a heartbeat with the set. It returns true if they
// have differed in two consecutive heartbeats, in which case the worker should attach again.
func (a *attemptSet) checkHeartbeat(n int, hash uint64, now time.Duration) bool {
	match := slices.Contains(a.sentChecksums, attemptSetChecksum{n, hash})
	a.sentChecksums = append(a.sentChecksums[:0], a.sentChecksums[len(a.sentChecksums)-1])
	for f, at := range a.aborted {
		if now-at > abortGracePeriod {
			delete(a.aborted, f)
		}
	}
	if match || a.checksumsTruncated || len(a.aborted) > 0 {
		a.checksumsTruncated, a.mismatchedHeartbeats = false, 0
		return false
	}
	a.mismatchedHeartbeats++
	return a.mismatchedHeartbeats >= 2
}

// splitmix64 is the SplitMix64 mixing function (Steele, Lea and Flood). Workers compute their hash
// with the same function.
func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
