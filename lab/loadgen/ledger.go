package loadgen

import (
	"math/bits"
	"sync"
)

const (
	tasksPerChunk = 1 << 16
	wordsPerChunk = tasksPerChunk / 64
)

// ledger stores two bits per task id: whether the submit was acknowledged to a producer, and
// whether the completion was confirmed to a worker. Ids are dense, so a chunk of 65,536 tasks takes
// 16 KiB.
type ledger struct {
	mu          sync.Mutex
	chunks      map[uint64]*ledgerChunk
	outstanding int64 // tasks that are acknowledged but not completed
	acked       uint64
	completed   uint64
	duplicates  uint64
}

type ledgerChunk struct{ acked, completed [wordsPerChunk]uint64 }

func (l *ledger) locate(id uint64) (c *ledgerChunk, word int, bit uint64) {
	c = l.chunks[id/tasksPerChunk]
	if c == nil {
		c = new(ledgerChunk)
		l.chunks[id/tasksPerChunk] = c
	}
	return c, int(id % tasksPerChunk / 64), 1 << (id % 64)
}

// ack records acknowledged ids.
func (l *ledger) ack(ids ...uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		c, w, bit := l.locate(id)
		if c.acked[w]&bit != 0 {
			continue
		}
		c.acked[w] |= bit
		l.acked++
		if c.completed[w]&bit == 0 {
			l.outstanding++
		}
	}
}

// complete records a confirmed completion, and reports whether it is the task's first.
func (l *ledger) complete(id uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, w, bit := l.locate(id)
	if c.completed[w]&bit != 0 {
		l.duplicates++
		return false
	}
	c.completed[w] |= bit
	l.completed++
	if c.acked[w]&bit != 0 {
		l.outstanding--
	}
	return true
}

// unfinished returns how many acknowledged tasks are not completed.
func (l *ledger) unfinished() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.outstanding
}

func (l *ledger) totals() (acked, completed, duplicates uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked, l.completed, l.duplicates
}

// lost returns up to limit of the acknowledged ids that have no completion, and the total number of
// such ids.
func (l *ledger) lost(limit int) (ids []uint64, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for base, c := range l.chunks {
		for w := range c.acked {
			missing := c.acked[w] &^ c.completed[w]
			count += bits.OnesCount64(missing)
			for ; missing != 0 && len(ids) < limit; missing &= missing - 1 {
				ids = append(ids, base*tasksPerChunk+uint64(w*64+bits.TrailingZeros64(missing)))
			}
		}
	}
	return ids, count
}
