package kindstats

import (
	"math/bits"
	"time"
)

const (
	// firstBucketBits puts the upper bound of the first bucket at 2^17 ns, or 131 µs.
	firstBucketBits = 17
	// numBuckets is the number of buckets. The last one begins at 39 hours, and has no upper bound.
	numBuckets = 32
)

// Histogram counts durations in buckets that double in width. The zero value is empty.
type Histogram struct {
	count             uint64
	shortest, longest int64 // nanoseconds
	buckets           [numBuckets]uint32
}

// add counts a duration in nanoseconds, which must not be negative.
func (h *Histogram) add(d int64) {
	if h.count == 0 || d < h.shortest {
		h.shortest = d
	}
	h.longest = max(h.longest, d)
	h.count++
	h.buckets[min(bits.Len64(uint64(d)>>firstBucketBits), numBuckets-1)]++
}

func (h *Histogram) merge(other *Histogram) {
	if other.count == 0 {
		return
	}
	if h.count == 0 || other.shortest < h.shortest {
		h.shortest = other.shortest
	}
	h.longest = max(h.longest, other.longest)
	h.count += other.count
	for i := range other.buckets {
		h.buckets[i] += other.buckets[i]
	}
}

// Count returns the number of durations.
func (h *Histogram) Count() uint64 { return h.count }

// Max returns the longest duration exactly, or 0 if the histogram is empty.
func (h *Histogram) Max() time.Duration { return time.Duration(h.longest) }

// Quantile estimates the duration below which the fraction q of all durations lies, or returns 0
// if the histogram is empty. The estimate is interpolated within a bucket, so it can be off by a
// factor of two. It always lies between the shortest and the longest duration.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := q * float64(h.count)
	for i, count := range h.buckets {
		if count == 0 || rank > float64(count) {
			rank -= float64(count)
			continue
		}
		low, high := h.shortest, h.longest
		if i > 0 {
			low = max(low, int64(1)<<(firstBucketBits+i-1))
		}
		if i < numBuckets-1 {
			high = min(high, int64(1)<<(firstBucketBits+i))
		}
		return time.Duration(low) + time.Duration(float64(high-low)*rank/float64(count))
	}
	return h.Max()
}
