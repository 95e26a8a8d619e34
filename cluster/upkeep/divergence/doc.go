// Package divergence detects masters that disagree with each other. It compares their state hashes
// while they run, and their committed entries in case one has started from an old copy of its data.
// A master in the minority stops permanently, and preserves its data for recovery.
package divergence
