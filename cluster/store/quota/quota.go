package quota

import (
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Store is a part of the history. The first gives way first.
type Store int

// The stores.
const (
	Output Store = iota
	Archive
	storeCount
)

const (
	marginBytes   = 64 << 20  // the free space above the watermark at which a shortage begins
	warningBytes  = 256 << 20 // how much earlier the history counts as at risk
	slackBytes    = 16 << 20  // how much a store may grow during a shortage
	minStoreBytes = 64 << 20  // no store shrinks below this: so little would only postpone the shortage
	gracePeriod   = time.Minute
)

// Budget holds the limits of the stores. It is safe for concurrent use.
type Budget struct {
	Log *slog.Logger

	mu            sync.Mutex
	used, limits  [storeCount]int64
	shortageSince time.Time // when the shortage began, or space was last given up; zero: there is none
	atRisk        bool
}

// Limit returns how many bytes a store may have, given how many it has and the state of the disk.
func (b *Budget) Limit(s Store, used int64, disk datadir.Space) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used[s] = used
	spare := disk.AboveWatermark() - marginBytes
	atRisk := spare < warningBytes && b.used != [storeCount]int64{}
	if atRisk && !b.atRisk {
		b.Log.Warn("disk is filling up: the oldest stored output and archived tasks may be removed", slog.Uint64("free", disk.Free))
	}
	switch b.atRisk = atRisk; {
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

// shrinkLimits lowers the limits by what is missing, if that gets the disk above the watermark.
func (b *Budget) shrinkLimits(missing int64) {
	limits := b.limits
	for s, used := range b.used {
		if reduction := min(missing, used-minStoreBytes); reduction > 0 {
			limits[s], missing = used-reduction, missing-reduction
		}
	}
	if b.shortageSince = time.Now(); missing <= marginBytes {
		b.limits = limits
	}
}

// AtRisk reports whether there is history, and the disk is so full that some may have to go soon.
func (b *Budget) AtRisk() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.atRisk
}
