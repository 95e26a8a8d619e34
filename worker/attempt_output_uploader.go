package worker

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxUploadRequestBytes = 2 << 20
	// While less than immediateUploadBytes is queued, the uploader waits for flushInterval, so that
	// a short command needs no request.
	immediateUploadBytes = 256 << 10
)

// outputUploader sends the uploads of all attempts, round-robin. It has one request in flight at a
// time, so that each attempt's output arrives in order.
type outputUploader struct {
	workerCtx context.Context // cancelled when the worker stops
	mu        *sync.Mutex     // points to outputBuffer.mu, which the uploader shares
	send      func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit
	ready     chan struct{} // signalled when output is queued
	sendNow   chan struct{} // signalled when the queued output should be sent without delay

	waiting []*attemptOutput
	bytes   int // total size of all upload queues

	reuploads map[uint64][]*taskraftv1.OutputChunk // by fence: acknowledged chunks that a new leader may lack
	term      uint64                               // term of the leader that responded last
	cluster   string                               // cluster id of the leader that responded last
}

// startUploads starts the buffer's uploader, which runs until workerCtx is done. The returned
// function waits for it to exit.
func (b *outputBuffer) startUploads(workerCtx context.Context, send func(context.Context, []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit) (wait func()) {
	b.uploads = &outputUploader{workerCtx: workerCtx, mu: &b.mu, send: send, ready: make(chan struct{}, 1), sendNow: make(chan struct{}, 1)}
	b.uploads.reuploads = map[uint64][]*taskraftv1.OutputChunk{}
	var wg sync.WaitGroup
	wg.Go(b.uploads.run)
	return wg.Wait
}

// add records that the upload of o has grown by bytes, and schedules it. The caller must hold u.mu.
func (u *outputUploader) add(o *attemptOutput, bytes int) {
	if !o.upload.isScheduled {
		o.upload.isScheduled, u.waiting = true, append(u.waiting, o)
		trySignal(u.ready)
	}
	u.bytes += bytes
	if u.bytes >= immediateUploadBytes {
		u.expedite()
	}
}

func (u *outputUploader) expedite() { trySignal(u.sendNow) }

// trySignal sends on c, which must have a buffer, unless a signal is already pending.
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
		case <-u.sendNow:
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

// nextBatch marks the chunks for the next request as in flight. It returns them with the attempts
// that they belong to.
func (u *outputUploader) nextBatch() (from []*attemptOutput, chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for remaining := maxUploadRequestBytes; remaining > 0 && len(u.waiting) > 0; {
		o := u.waiting[0]
		u.waiting[0] = nil
		u.waiting = u.waiting[1:]
		o.upload.isScheduled = false
		from = append(from, o)
		for ; remaining > 0 && o.upload.inFlight < len(o.upload.chunks); o.upload.inFlight++ {
			c := o.upload.chunks[o.upload.inFlight]
			chunks = append(chunks, c)
			remaining = remaining - len(c.GetData()) - chunkOverheadBytes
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

// writeOutput sends chunks with WriteOutput, and retries until a leader responds. It returns the
// offsets up to which the masters store each attempt's output, or nil if the request was rejected.
func (w *worker) writeOutput(ctx context.Context, chunks []*taskraftv1.OutputChunk) []*taskraftv1.OutputLimit {
	req := &taskraftv1.WriteOutputRequest{WorkerId: w.cfg.ID, BootId: w.bootID, Output: chunks}
	var resp *taskraftv1.WriteOutputResponse
	err := w.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).WriteOutput(ctx, req)
		return err
	})
	if err != nil && ctx.Err() == nil {
		w.log.Warn("output was rejected", "worker", w.cfg.ID, "err", leaderconn.WrapAuthError(err))
	}
	w.table.output.observeLeaderTerm(resp.GetPosition().GetClusterId(), resp.GetPosition().GetTerm())
	return resp.GetLimits()
}
