package output

import (
	"bytes"
	"context"
	"slices"
	"time"
)

const (
	// maxTailBytes is how much of the end of an attempt's output is stored in addition to its
	// limit. maxTotalTailBytes limits the memory for all such tails.
	maxTailBytes      = 64 << 10
	maxTotalTailBytes = 32 << 20
	// Above maxBacklogBytes of unwritten output, durable output is rejected with ErrBusy. Above
	// maxNonDurableBytes of unwritten non-durable output, further non-durable output is dropped.
	maxBacklogBytes    = 48 << 20
	maxNonDurableBytes = 16 << 20
	chunkOverheadBytes = 96 // charged for each chunk in addition to its data
)

// Chunk is a contiguous part of an attempt's output. Offsets count the bytes of all the attempt's
// streams together.
type Chunk struct {
	Task, Fence uint64
	Attempt     uint32
	Offset      uint64
	Stream      uint8
	Data        []byte // at most 64 KiB
	End         bool   // this is the attempt's last chunk
}

func (c *Chunk) end() uint64 { return c.Offset + uint64(len(c.Data)) }

// sliceFrom returns the part of the chunk at and after an offset.
func (c *Chunk) sliceFrom(offset uint64) Chunk {
	part := *c
	part.Offset = min(max(offset, c.Offset), c.end())
	part.Data = c.Data[part.Offset-c.Offset:]
	return part
}

// sliceBefore returns the part of the chunk before an offset, which must be at least c.Offset.
func (c *Chunk) sliceBefore(offset uint64) Chunk {
	part := *c
	if offset < c.end() {
		part.Data, part.End = c.Data[:offset-c.Offset], false
	}
	return part
}

// Rule specifies how an attempt's output is stored.
type Rule struct {
	Limit   uint64 // bytes to store from the start; 0 stores nothing, not even the tail
	Durable bool   // the output is not dropped under load, and the Receipt waits for it
}

// pendingBatch is a block that has not been written yet.
type pendingBatch struct {
	runs                  []*outputRun
	byTask                map[uint64][]*outputRun
	size, nonDurableBytes int
	startTime             time.Time
	closed                bool
	durable               bool
	done                  chan struct{} // closed when err is final
	err                   error
}

// attemptTail holds the newest output of an attempt that has exceeded its limit.
type attemptTail struct {
	chunks []Chunk // never empty
	bytes  int
}

// Receipt lets the caller wait for the durable chunks of one Add.
type Receipt struct {
	batches []*pendingBatch
	err     error
}

// Wait blocks until the chunks are on the disks of this master and of a quorum. It fails with
// ErrBusy, ErrNotStored or the context's error.
func (r Receipt) Wait(ctx context.Context) error {
	timeout := time.After(ioTimeout)
	for _, b := range r.batches {
		select {
		case <-b.done:
			if b.err != nil {
				return b.err
			}
		case <-timeout:
			return ErrBusy
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.err
}

// Add queues chunks for storage under the rules for their fences, and retains their data. It does
// not block, and the chunks can be read as soon as it returns. Only durable chunks can cause
// ErrBusy, in which case no chunk is stored.
func (s *Store) Add(chunks []Chunk, rules map[uint64]Rule) (Receipt, error) {
	now := s.cfg.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var r Receipt
	if s.rejectionError() != nil {
		r.err = ErrNotStored
	} else if s.backlogBytes > maxBacklogBytes && slices.ContainsFunc(chunks, func(c Chunk) bool { return rules[c.Fence].Durable }) {
		return r, ErrBusy
	}
	for _, c := range chunks {
		rule := rules[c.Fence]
		if rule.Limit == 0 || c.end() == 0 {
			continue
		}
		if c.Offset < rule.Limit {
			s.enqueue(&r, c.sliceBefore(rule.Limit), rule.Durable, now)
			if c.end() <= rule.Limit && s.tails[c.Fence] == nil {
				continue
			}
		}
		s.extendTail(c.sliceFrom(rule.Limit))
		if c.End {
			s.enqueueTail(&r, c.Fence, rule.Durable, now)
		}
	}
	return r, nil
}

// enqueue adds a chunk to the writer's open batch. The caller must hold mu.
func (s *Store) enqueue(r *Receipt, c Chunk, durable bool, now int64) {
	s.received += uint64(len(c.Data))
	if r.err != nil || (!durable && s.nonDurableBytes > maxNonDurableBytes) {
		s.dropped += uint64(len(c.Data))
		if r.err != nil || s.nonDurableBytes > maxNonDurableBytes+maxNonDurableBytes/8 {
			s.lossHorizon = max(s.lossHorizon, now)
			return
		}
		c.Offset, c.Data = c.end(), nil // store an empty chunk, so that readers know how much is missing
	}
	if n := len(s.batches); n == 0 || s.batches[n-1].closed {
		s.batches = append(s.batches, &pendingBatch{byTask: map[uint64][]*outputRun{}, startTime: time.Now(), done: make(chan struct{})})
		s.wakeWriter()
	}
	b, size := s.batches[len(s.batches)-1], len(c.Data)+chunkOverheadBytes
	if runs := b.byTask[c.Task]; len(runs) == 0 || !runs[len(runs)-1].extend(c) {
		added := newRun(c)
		b.runs, b.byTask[c.Task] = append(b.runs, &added), append(runs, &added)
	}
	b.size, s.backlogBytes = b.size+size, s.backlogBytes+size
	if !durable {
		b.nonDurableBytes, s.nonDurableBytes = b.nonDurableBytes+size, s.nonDurableBytes+size
	} else if !slices.Contains(r.batches, b) {
		b.durable, r.batches = true, append(r.batches, b)
	}
	b.closed = b.size >= maxBlockBytes
	if b.closed || durable {
		s.wakeWriter()
	}
}

func (s *Store) wakeWriter() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// extendTail adds a chunk to its attempt's tail, and drops the oldest bytes beyond the limit. The
// caller must hold mu.
func (s *Store) extendTail(c Chunk) {
	t := s.tails[c.Fence]
	if t == nil {
		t = new(attemptTail)
		s.tails[c.Fence] = t
	} else {
		tailEnd := t.chunks[len(t.chunks)-1].end()
		if c.end() <= tailEnd && !c.End { // a duplicate
			return
		}
		c = c.sliceFrom(tailEnd)
	}
	c.Data = bytes.Clone(c.Data) // avoid pinning a large message
	t.chunks, t.bytes = append(t.chunks, c), t.bytes+len(c.Data)
	share := maxTotalTailBytes / len(s.tails)
	maxBytes := min(maxTailBytes, share)
	for len(t.chunks) > 1 && (t.bytes-len(t.chunks[0].Data) >= maxBytes || len(t.chunks)*chunkOverheadBytes > share) {
		t.bytes -= len(t.chunks[0].Data)
		t.chunks[0] = Chunk{}
		t.chunks = t.chunks[1:]
	}
	if first := &t.chunks[0]; t.bytes > maxBytes {
		*first = first.sliceFrom(first.Offset + uint64(t.bytes-maxBytes))
		first.Data, t.bytes = bytes.Clone(first.Data), maxBytes
	}
}

// enqueueTail queues an attempt's tail for writing. The tail is the newest output beyond the
// attempt's size limit, which has been held in memory so far. The caller must hold mu.
func (s *Store) enqueueTail(r *Receipt, fence uint64, durable bool, now int64) {
	if t := s.tails[fence]; t != nil {
		delete(s.tails, fence)
		for _, c := range t.chunks {
			s.enqueue(r, c, durable, now)
		}
	}
}

// flushTailsOfFinishedAttempts stores the buffered end of the output (see attemptTail) of each
// attempt that is no longer running. The attempt's last chunk normally triggers that, but it may
// never arrive, as after a worker's crash.
func (s *Store) flushTailsOfFinishedAttempts(running func(task, fence uint64) bool) {
	s.mu.Lock()
	tasks := make(map[uint64]uint64, len(s.tails))
	for fence, t := range s.tails {
		tasks[fence] = t.chunks[0].Task
	}
	s.mu.Unlock()
	for fence, task := range tasks {
		if !running(task, fence) {
			now := s.cfg.Now()
			s.mu.Lock()
			s.enqueueTail(new(Receipt), fence, false, now)
			s.mu.Unlock()
		}
	}
}
