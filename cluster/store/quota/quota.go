package quota

import (
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Store identifies one of the history stores. Stores with lower values release space first.
type Store int

// Output and Archive identify the stores that share the Budget.
const (
	Output Store = iota
	Archive
	storeCount
)

const (
	// marginBytes is added to the watermark below which a master rejects new work. Less free space
	// than the sum is a shortage, during which the stores are limited.
	marginBytes = 64 << 20
	// warningBytes makes AtRisk true when the free space is within this many bytes of the point at
	// which the stores are limited.
	warningBytes  = 256 << 20
	slackBytes    = 16 << 20 // how much a store may still grow once free space has run short
	minStoreBytes = 64 << 20 // no store is shrunk below this; freeing so little would only postpone the shortage
	gracePeriod   = time.Minute
)

// Budget holds the limits of the stores. It is safe for concurrent use.
type Budget struct {
	Log *slog.Logger

	mu           sync.Mutex
	used, limits [storeCount]int64
	// shortageSince is when free space ran short, or when shrinkLimits last ran since then. It is
	// zero while there is enough space.
	shortageSince time.Time
	atRisk        bool
}

// Limit returns a store's size limit in bytes, given its current size and the disk's free space.
func (b *Budget) Limit(s Store, used int64, disk datadir.Space) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used[s] = used
	spare := disk.AboveWatermark() - marginBytes
	atRisk := spare < warningBytes && b.used != [storeCount]int64{}
	if atRisk && !b.atRisk {
		b.Log.Warn("disk is filling up: the oldest stored output and archived tasks may be removed", slog.Uint64("free", disk.Free))
	}
	b.atRisk = atRisk
	switch {
	case spare >= 0:
		b.shortageSince, b.limits = time.Time{}, [storeCount]int64{}
		return used + spare + slackBytes
	case b.shortageSince.IsZero():
		b.shortageSince = time.Now()
	case time.Since(b.shortageSince) >= gracePeriod:
		b.shrinkLimits(-spare)
	}
	if b.limits[s] == 0 {
		b.limits[s] = used + slackBytes
	}
	return b.limits[s]
}

// shrinkLimits lowers the stores' size limits to free the given number of bytes. It leaves them
// unchanged if the stores cannot free enough for the master to accept new work.
func (b *Budget) shrinkLimits(missing int64) {
	limits := b.limits
	for s, used := range b.used {
		if reduction := min(missing, used-minStoreBytes); reduction > 0 {
			limits[s], missing = used-reduction, missing-reduction
		}
	}
	b.shortageSince = time.Now()
	if missing <= marginBytes {
		b.limits = limits
	}
}

// AtRisk reports whether history is stored, and the disk is so full that some of it may soon be
// removed.
func (b *Budget) AtRisk() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.atRisk
}
