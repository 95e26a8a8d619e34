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
	maxUploadRequestBytes = 2 << 20 // in one call
	// Less than immediateUploadBytes waits for flushInterval, so that a short command needs no call.
	immediateUploadBytes = 256 << 10
)

// outputUploader sends the uploads of all attempts, which take turns. It makes one call at a time, so that each
// attempt's output arrives in order.
type outputUploader struct {
	workerCtx context.Context // ends with the worker
	mu        *sync.Mutex     // outputBuffer.mu
	send      func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit
	ready     chan struct{} // holds a token when something waits
	urgent    chan struct{} // holds a token when that should not linger

	waiting []*attemptOutput
	bytes   int // of all uploads

	reuploads map[uint64][]*taskraftv1.OutputChunk // by fence: what the next leader may lack
	term      uint64                               // of the leader that answered last
	cluster   string                               // of that leader
}

// startUploads gives the buffer an uploader, and returns a function that waits for it once life has ended.
func (b *outputBuffer) startUploads(workerCtx context.Context, send func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit) (wait func()) {
	b.uploads = &outputUploader{workerCtx: workerCtx, mu: &b.mu, send: send, ready: make(chan struct{}, 1), urgent: make(chan struct{}, 1)}
	b.uploads.reuploads = map[uint64][]*taskraftv1.OutputChunk{}
	var wg sync.WaitGroup
	wg.Go(b.uploads.run)
	return wg.Wait
}

// add notes that an upload has grown. Called with mu held.
func (u *outputUploader) add(o *attemptOutput, bytes int) {
	if !o.upload.listed {
		o.upload.listed, u.waiting = true, append(u.waiting, o)
		trySignal(u.ready)
	}
	if u.bytes += bytes; u.bytes >= immediateUploadBytes {
		u.expedite()
	}
}

func (u *outputUploader) expedite() { trySignal(u.urgent) }

func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (u *outputUploader) run() {
	for {
		select {
		case <-u.ready:
		case <-u.workerCtx.Done():
			return
		}
		select {
		case <-u.urgent:
		case <-time.After(flushInterval):
		case <-u.workerCtx.Done():
			return
		}
		for chunks := u.takeReuploads(); len(chunks) > 0; chunks = u.takeReuploads() {
			u.send(u.workerCtx, chunks)
		}
		if from, chunks := u.nextBatch(); len(chunks) > 0 {
			u.applyLimits(from, u.send(u.workerCtx, chunks))
		}
	}
}

// nextBatch returns the chunks of the next call, and the attempts that they are from.
func (u *outputUploader) nextBatch() (from []*attemptOutput, chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for remaining := maxUploadRequestBytes; remaining > 0 && len(u.waiting) > 0; {
		o := u.waiting[0]
		u.waiting[0] = nil
		u.waiting, o.upload.listed, from = u.waiting[1:], false, append(from, o)
		for ; remaining > 0 && o.upload.inFlight < len(o.upload.chunks); o.upload.inFlight++ {
			c := o.upload.chunks[o.upload.inFlight]
			chunks, remaining = append(chunks, c), remaining-len(c.GetData())-chunkOverheadBytes
		}
		if o.upload.inFlight < len(o.upload.chunks) {
			u.add(o, 0)
		}
	}
	if len(u.waiting) > 0 {
		trySignal(u.ready)
		u.expedite()
	}
	return from, chunks
}

func (u *outputUploader) applyLimits(from []*attemptOutput, limits []*taskraftv1.OutputLimit) {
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
	req := &taskraftv1.WriteOutputRequest{WorkerId: w.cfg.ID, BootId: w.bootID, Output: chunks}
	var resp *taskraftv1.WriteOutputResponse
	err := w.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).WriteOutput(ctx, req)
		return err
	})
	if err != nil && ctx.Err() == nil && status.Code(err) != codes.Unimplemented { // older masters store no output
		w.log.Warn("output was rejected", "worker", w.cfg.ID, "err", leaderconn.WrapAuthError(err))
	}
	w.table.output.observeLeaderTerm(resp.GetPosition().GetClusterId(), resp.GetPosition().GetTerm())
	return resp.GetLimits()
}
