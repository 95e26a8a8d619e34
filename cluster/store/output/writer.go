package output

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The writer starts a new file at any of these limits.
	maxFileBytes  = 16 << 20
	maxFileBlocks = 4096
	maxFileRuns   = 8192
	maxFileAge    = time.Hour

	// maxCommits limits how many blocks of durable output can wait for a quorum at the same time.
	// At the limit the writer blocks, and the output that arrives meanwhile is batched.
	maxCommits = 8
	// maxPushes limits the blocks in flight to one peer. A slower peer fetches the other blocks
	// later.
	maxPushes = 32
)

// writer turns batches into blocks.
type writer struct {
	*Store
	quorumWaitSlots chan struct{}
	wg              sync.WaitGroup
	// peerRejected is set when a block did not reach a quorum, and at least one peer rejected it.
	// After a failed write, a peer rejects all further blocks of that file, so the writer then
	// starts a new file.
	peerRejected atomic.Bool

	id              fileID // the current file
	fileStartTime   time.Time
	blocks          uint64
	runs, fileBytes int
}

func newWriter(s *Store) *writer {
	return &writer{Store: s, quorumWaitSlots: make(chan struct{}, maxCommits)}
}

func (w *writer) run(ctx context.Context) {
	defer w.wg.Wait()
	for ctx.Err() == nil {
		b, due := w.nextBatch(w.cfg.BatchAge)
		if b != nil {
			w.write(ctx, b)
			continue
		}
		select {
		case <-w.wakeup:
		case <-due:
		case <-ctx.Done():
		}
	}
	w.flushTailsOfFinishedAttempts(func(_, _ uint64) bool { return false })
	for b, _ := w.nextBatch(0); b != nil; b, _ = w.nextBatch(0) {
		w.write(ctx, b)
	}
}

// nextBatch closes and returns the oldest batch if it is due. Otherwise it returns a channel that
// fires when the batch is due, or nil if there is no batch.
func (w *writer) nextBatch(age time.Duration) (*pendingBatch, <-chan time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.batches) == 0 {
		return nil, nil
	}
	b := w.batches[0]
	if remaining := age - time.Since(b.startTime); remaining > 0 && !b.closed && !b.durable {
		return nil, time.After(remaining)
	}
	b.closed, w.writeStartedAt = true, time.Now()
	rejected := time.Since(w.fileStartTime) > w.cfg.PollInterval && w.peerRejected.Swap(false)
	_, tombstoned := w.tombstones[w.id]
	if f := w.files[w.id]; tombstoned || rejected || (f != nil && f.writeErr != nil) || time.Since(w.fileStartTime) >= maxFileAge ||
		w.blocks == maxFileBlocks || w.runs >= maxFileRuns || int64(w.fileBytes) >= min(maxFileBytes, w.limitBytes/8) {
		w.rotate()
	}
	return b, nil
}

func (w *writer) rotate() {
	w.fileStartTime = time.Now()
	w.blocks = 0
	w.runs = 0
	w.fileBytes = 0
	w.id = fileID{max(uint64(w.fileStartTime.UnixNano()), w.id.time+1), rand.Uint64()}
}

// write appends a batch to this master's file, and sends it to the peers.
func (w *writer) write(ctx context.Context, b *pendingBatch) {
	now := w.cfg.Now()
	request := appendNumbers(nil, opPut, w.id.time, w.id.random, boolToUint(b.durable))
	head := len(request)
	request = w.appendBlock(request, w.blocks, now, b.runs)
	w.blocks++
	w.runs += len(b.runs)
	w.fileBytes = w.fileBytes + len(request) - head
	f, err := w.putBlocks(w.id, request[head:])

	w.mu.Lock()
	w.batches = slices.Delete(w.batches, 0, 1)
	w.backlogBytes -= b.size
	w.nonDurableBytes -= b.nonDurableBytes
	w.writeStartedAt = time.Time{}
	if err != nil {
		w.lossHorizon = max(w.lossHorizon, now)
		for _, r := range b.runs {
			w.dropped += r.length
		}
	}
	w.mu.Unlock()

	switch {
	case err != nil:
		b.err = ErrNotStored
		close(b.done)
	case b.durable:
		w.quorumWaitSlots <- struct{}{}
		votes, voters := w.push(ctx, request)
		w.wg.Go(func() {
			b.err = ErrNotStored
			if w.sync(f) == nil {
				b.err = w.awaitQuorum(votes, voters)
			}
			close(b.done)
			<-w.quorumWaitSlots
		})
	default:
		w.push(ctx, request)
	}
}

// push sends a request to all peers. It returns a channel that receives the result from each voter,
// and the number of voters.
func (w *writer) push(ctx context.Context, request []byte) (_ <-chan error, voters int) {
	peers := w.cfg.Peers()
	votes := make(chan error, len(peers))
	for _, p := range peers {
		voters += int(boolToUint(p.Voter))
		w.wg.Go(func() {
			if err := w.pushTo(ctx, p, request); p.Voter {
				votes <- err
			}
		})
	}
	return votes, voters
}

func (w *writer) pushTo(ctx context.Context, p Peer, request []byte) error {
	addInFlight := func(n int) int {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pushesInFlight[p.ID] += n
		return w.pushesInFlight[p.ID]
	}
	defer addInFlight(-1)
	if addInFlight(1) > maxPushes {
		return ErrBusy
	}
	d := p.send(ctx, request)
	if d.Err == nil && d.Number() == 0 {
		return ErrNotStored
	}
	return d.Err
}

// peersForQuorum returns how many of the other voters form a quorum together with this master.
func peersForQuorum(others int) int { return (others + 1) / 2 }

// awaitQuorum waits until enough of the other voters have stored a block. It returns ErrNotStored
// if rejections rule out a quorum, and ErrBusy after other failures.
func (w *writer) awaitQuorum(votes <-chan error, voters int) error {
	stored := 0
	rejected := 0
	need := peersForQuorum(voters)
	for i := 0; i < voters && stored < need; i++ {
		if err := <-votes; err == nil {
			stored++
		} else if errors.Is(err, ErrNotStored) {
			rejected++
		}
	}
	if stored == need {
		return nil
	}
	if rejected > 0 {
		w.peerRejected.Store(true)
	}
	if voters-rejected < need {
		return ErrNotStored
	}
	return ErrBusy
}
