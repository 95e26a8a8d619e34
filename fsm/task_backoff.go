package fsm

import (
	"math/bits"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// backoff returns the delay before attempt k+1 of a task after its k-th failure (k ≥ 1). The delay
// is first·2^(k−1), capped at limit, with a jitter of ±20 %. The jitter is the same on every
// master, because it depends only on the task id and k:
//
//	d = min(first·2^(k−1), limit)
//	s = d / 5
//	wait = d − s + splitmix64(splitmix64(task) + k) mod (2·s + 1)
func backoff(task uint64, k uint32, first, limit int64) int64 {
	d := uint64(max(first, 0))
	lim := uint64(max(limit, 0))
	if k > 1 && d > 0 {
		if shift := k - 1; int(shift) >= bits.LeadingZeros64(d) {
			d = lim
		} else {
			d <<= shift
		}
	}
	d = min(d, lim)
	s := d / 5
	return base.AddTime(int64(d-s), int64(splitmix64(splitmix64(task)+uint64(k))%(2*s+1)))
}

// splitmix64 is Steele, Lea and Flood's mixer (the output function of
// SplittableRandom with its increment).
func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
