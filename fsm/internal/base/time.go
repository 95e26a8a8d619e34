package base

// Units of the state machine's clock. Durations are in nanoseconds, as everywhere in the log.
const (
	Millisecond = 1_000_000
	Second      = 1000 * Millisecond
	Minute      = 60 * Second
	Hour        = 60 * Minute
)

// AddTime adds a duration to a time. Both must be at least 0. The sum saturates instead of overflowing.
func AddTime(at, d int64) int64 {
	const maxTime = 1<<63 - 1
	if d > maxTime-at {
		return maxTime
	}
	return at + d
}

// Earliest returns the earlier of two deadlines. A deadline of 0 means never.
func Earliest(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
