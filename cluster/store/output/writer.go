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
	// The writer begins a new file at any of these limits.
	fileBytes  = 16 << 20
	fileBlocks = 4096
	fileRuns   = 8192
	fileAge    = time.Hour

	// maxCommits is how many durable blocks wait for a majority at a time. What comes meanwhile shares a block.
	maxCommits = 8
	// maxPushes is how many blocks may be on their way to one peer. A slower peer fetches the rest later.
	maxPushes = 32
)

// writer turns batches into blocks.
type writer struct {
	*Store
	commits chan struct{}
	wg      sync.WaitGroup
	refused atomic.Bool // a block found no majority, and a peer rejected it: after a failed write it rejects the whole file

	id          fileID // of the file that it fills
	began       time.Time
	blocks      uint64
	runs, taken int
}

func newWriter(s *Store) *writer { return &writer{Store: s, commits: make(chan struct{}, maxCommits)} }

func (w *writer) run(ctx context.Context) {
	defer w.wg.Wait()
	for ctx.Err() == nil {
		b, due := w.next(w.cfg.BatchAge)
		if b != nil {
			w.write(ctx, b)
			continue
		}
		select {
		case <-w.bell:
		case <-due:
		case <-ctx.Done():
		}
	}
	w.storeTails(func(_, _ uint64) bool { return false })
	for b, _ := w.next(0); b != nil; b, _ = w.next(0) {
		w.write(ctx, b)
	}
}

// next closes and returns the oldest batch, or says when that is due.
func (w *writer) next(age time.Duration) (*batch, <-chan time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.batches) == 0 {
		return nil, nil
	}
	b := w.batches[0]
	if left := age - time.Since(b.began); left > 0 && !b.closed && !b.durable {
		return nil, time.After(left)
	}
	b.closed, w.busyAt = true, time.Now()
	refused := time.Since(w.began) > w.cfg.PollInterval && w.refused.Swap(false)
	_, buried := w.buried[w.id]
	if f := w.files[w.id]; buried || refused || f != nil && f.broken != nil || time.Since(w.began) >= fileAge ||
		w.blocks == fileBlocks || w.runs >= fileRuns || int64(w.taken) >= min(fileBytes, w.limit/8) {
		w.rotate()
	}
	return b, nil
}

func (w *writer) rotate() {
	w.began, w.blocks, w.runs, w.taken = time.Now(), 0, 0, 0
	w.id = fileID{max(uint64(w.began.UnixNano()), w.id.time+1), rand.Uint64()}
}

// write appends a batch to this master's file, and sends it to the peers.
func (w *writer) write(ctx context.Context, b *batch) {
	now := w.cfg.Now()
	request := appendNumbers(nil, opPut, w.id.time, w.id.random, bit(b.durable))
	head := len(request)
	request = w.appendBlock(request, w.blocks, now, b.runs)
	w.blocks, w.runs, w.taken = w.blocks+1, w.runs+len(b.runs), w.taken+len(request)-head
	f, err := w.put(w.id, request[head:])

	w.mu.Lock()
	w.batches = slices.Delete(w.batches, 0, 1)
	w.backlog, w.lossy, w.busyAt = w.backlog-b.size, w.lossy-b.lossy, time.Time{}
	if err != nil {
		w.horizon = max(w.horizon, now)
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
		w.commits <- struct{}{}
		votes, voters := w.push(ctx, request)
		w.wg.Go(func() {
			if b.err = ErrNotStored; w.sync(f) == nil {
				b.err = w.majority(votes, voters)
			}
			close(b.done)
			<-w.commits
		})
	default:
		w.push(ctx, request)
	}
}

// push sends a request to all peers. The channel gets the outcome of each voter among them.
func (w *writer) push(ctx context.Context, request []byte) (_ <-chan error, voters int) {
	peers := w.cfg.Peers()
	votes := make(chan error, len(peers))
	for _, p := range peers {
		voters += int(bit(p.Voter))
		w.wg.Go(func() {
			if err := w.pushTo(ctx, p, request); p.Voter {
				votes <- err
			}
		})
	}
	return votes, voters
}

func (w *writer) pushTo(ctx context.Context, p Peer, request []byte) error {
	count := func(n int) int {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pushing[p.ID] += n
		return w.pushing[p.ID]
	}
	defer count(-1)
	if count(1) > maxPushes {
		return ErrBusy
	}
	d := p.ask(ctx, request)
	if d.Err == nil && d.Number() == 0 {
		return ErrNotStored
	}
	return d.Err
}

// quorumOf returns how many of the other voters make a majority together with this master.
func quorumOf(others int) int { return (others + 1) / 2 }

// majority waits until enough of the other voters have stored a block.
func (w *writer) majority(votes <-chan error, voters int) error {
	stored, refused, need := 0, 0, quorumOf(voters)
	for i := 0; i < voters && stored < need; i++ {
		if err := <-votes; err == nil {
			stored++
		} else if errors.Is(err, ErrNotStored) {
			refused++
		}
	}
	if stored == need {
		return nil
	}
	if refused > 0 {
		w.refused.Store(true)
	}
	if voters-refused < need {
		return ErrNotStored
	}
	return ErrBusy
}
