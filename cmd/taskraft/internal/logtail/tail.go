package logtail

import (
	"bytes"
	"sync"
)

// Tail holds the newest records that fit into a number of bytes. It is safe for concurrent use.
type Tail struct {
	limit int

	mu      sync.Mutex
	records [][]byte // oldest first
	size    int
}

// New returns a Tail of at most limit bytes.
func New(limit int) *Tail { return &Tail{limit: limit} }

// Write adds one record, and evicts the oldest records as needed. Each call must pass a whole
// record, as slog's handlers do. A record that is larger than the limit is dropped.
func (t *Tail) Write(record []byte) (int, error) {
	if len(record) > t.limit {
		return len(record), nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records = append(t.records, bytes.Clone(record))
	t.size += len(record)
	for t.size > t.limit {
		t.size -= len(t.records[0])
		t.records[0], t.records = nil, t.records[1:]
	}
	return len(record), nil
}

// Bytes returns the records, oldest first.
func (t *Tail) Bytes() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Join(t.records, nil)
}
