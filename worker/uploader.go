package worker

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	uploadBytes = 2 << 20 // in one call
	// Less than promptBytes waits for flushInterval, so that a short command needs no call.
	promptBytes = 256 << 10
)

// uploader sends the uploads of all attempts, which take turns. It makes one call at a time, so that each
// attempt's output arrives in order.
type uploader struct {
	life   context.Context // ends with the worker
	mu     *sync.Mutex     // outputBuffer.mu
	call   func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit
	ready  chan struct{} // holds a token when something waits
	urgent chan struct{} // holds a token when that should not linger

	waiting []*attemptOutput
	bytes   int // of all uploads

	again   map[uint64][]*taskraftv1.OutputChunk // by fence: what the next leader may lack
	term    uint64                               // of the leader that answered last
	cluster string                               // of that leader
}

// startUploads gives the buffer an uploader, and returns a function that waits for it once life has ended.
func (b *outputBuffer) startUploads(life context.Context, call func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit) (wait func()) {
	b.uploads = &uploader{life: life, mu: &b.mu, call: call, ready: make(chan struct{}, 1), urgent: make(chan struct{}, 1)}
	b.uploads.again = map[uint64][]*taskraftv1.OutputChunk{}
	var wg sync.WaitGroup
	wg.Go(b.uploads.run)
	return wg.Wait
}

// add notes that an upload has grown. Called with mu held.
func (u *uploader) add(o *attemptOutput, bytes int) {
	if !o.up.listed {
		o.up.listed, u.waiting = true, append(u.waiting, o)
		putToken(u.ready)
	}
	if u.bytes += bytes; u.bytes >= promptBytes {
		u.hurry()
	}
}

func (u *uploader) hurry() { putToken(u.urgent) }

func putToken(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (u *uploader) run() {
	for {
		select {
		case <-u.ready:
		case <-u.life.Done():
			return
		}
		select {
		case <-u.urgent:
		case <-time.After(flushInterval):
		case <-u.life.Done():
			return
		}
		for chunks := u.takeAgain(); len(chunks) > 0; chunks = u.takeAgain() {
			u.call(u.life, chunks)
		}
		if from, chunks := u.take(); len(chunks) > 0 {
			u.settle(from, u.call(u.life, chunks))
		}
	}
}

// take returns the chunks of the next call, and the attempts that they are from.
func (u *uploader) take() (from []*attemptOutput, chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for room := uploadBytes; room > 0 && len(u.waiting) > 0; {
		o := u.waiting[0]
		u.waiting[0] = nil
		u.waiting, o.up.listed, from = u.waiting[1:], false, append(from, o)
		for ; room > 0 && o.up.taken < len(o.up.chunks); o.up.taken++ {
			c := o.up.chunks[o.up.taken]
			chunks, room = append(chunks, c), room-len(c.GetData())-chunkCost
		}
		if o.up.taken < len(o.up.chunks) {
			u.add(o, 0)
		}
	}
	if len(u.waiting) > 0 {
		putToken(u.ready)
		u.hurry()
	}
	return from, chunks
}

func (u *uploader) settle(from []*attemptOutput, limits []*taskraftv1.OutputLimit) {
	byFence := make(map[uint64]uint64, len(limits))
	for _, l := range limits {
		byFence[l.GetFence()] = l.GetOffset()
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, o := range from {
		o.acknowledge(byFence[o.fence])
	}
}

// writeOutput repeats a call until a leader answers it. If that rejects it, there are no limits.
func (w *worker) writeOutput(ctx context.Context, chunks []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit {
	req := &taskraftv1.WriteOutputRequest{WorkerId: w.cfg.ID, BootId: w.boot, Output: chunks}
	var resp *taskraftv1.WriteOutputResponse
	err := w.follow.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).WriteOutput(ctx, req)
		return err
	})
	if err != nil && ctx.Err() == nil && status.Code(err) != codes.Unimplemented { // older masters store no output
		w.log.Warn("output was rejected", "worker", w.cfg.ID, "err", leaderconn.WrapAuthError(err))
	}
	w.table.output.answeredIn(resp.GetPosition().GetClusterId(), resp.GetPosition().GetTerm())
	return resp.GetLimits()
}
