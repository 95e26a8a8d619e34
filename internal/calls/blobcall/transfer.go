package blobcall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	chunkBytes = 256 << 10
	// prepareThresholdBytes is the size above which Upload first calls PrepareUpload, to avoid
	// sending a blob that the cluster already has or would reject.
	prepareThresholdBytes = 1 << 20
	// MaxConcurrentTransfers is the number of concurrent transfers that a Client allows in each
	// direction.
	MaxConcurrentTransfers = 4
)

// Client uploads and downloads the blobs of one cluster. Its methods retry like
// [leaderconn.Tracker.Do], and return the same errors.
type Client struct {
	tracker            *leaderconn.Tracker
	status             atomic.Pointer[taskraftv1.BlobStatus]
	uploads, downloads chan struct{} // semaphores that limit concurrent transfers
}

// New returns a Client that uses the connections of tracker.
func New(tracker *leaderconn.Tracker) *Client {
	return &Client{tracker: tracker, uploads: make(chan struct{}, MaxConcurrentTransfers), downloads: make(chan struct{}, MaxConcurrentTransfers)}
}

// WithBlobSupport returns a context whose calls tell the masters that the caller can download
// blobs.
func WithBlobSupport(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, blobref.Header, "1")
}

// Owner identifies the owner of an upload. A producer sets the queue of its task, and a worker sets
// the task and fencing token of its attempt.
type Owner struct {
	Queue       string
	Task, Fence uint64
}

// Upload stores data as a blob. ref must be the blob reference of data.
func (c *Client) Upload(ctx context.Context, o Owner, ref string, data []byte) error {
	digest, _, _ := blobref.Parse(ref)
	u := &taskraftv1.Upload{
		Size: uint32(len(data)), Sha256: digest, Queue: o.Queue, Task: o.Task, Fence: o.Fence,
		// Only an encrypted ("sealed") value can be larger than MaxSize, because CheckSize rejects
		// any other.
		Sealed: len(data) > blobref.MaxSize,
	}
	return c.transfer(ctx, c.uploads, func(ctx context.Context, service taskraftv1.BlobServiceClient) error {
		if len(data) > prepareThresholdBytes {
			if resp, err := service.PrepareUpload(ctx, &taskraftv1.PrepareUploadRequest{Upload: u}); err != nil || resp.GetBlob() != "" {
				return err
			}
		}
		stream, err := service.UploadBlob(ctx)
		if err != nil {
			return err
		}
		first := u
		for chunk := range slices.Chunk(data, chunkBytes) {
			if stream.Send(&taskraftv1.UploadBlobRequest{Upload: first, Data: chunk}) != nil {
				break // CloseAndRecv returns the actual error
			}
			first = nil
		}
		_, err = stream.CloseAndRecv()
		return err
	})
}

// Download returns a blob of a task, and verifies its digest. If input is not 0, it is the id of
// the task that has the blob instead. That task must be one of the given task's inputs or child
// tasks, as ListInputs returns them.
func (c *Client) Download(ctx context.Context, task, input uint64, ref string) ([]byte, error) {
	var data []byte
	size := blobref.Size(ref)
	err := c.transfer(ctx, c.downloads, func(ctx context.Context, service taskraftv1.BlobServiceClient) error {
		stream, err := service.DownloadBlob(ctx, &taskraftv1.DownloadBlobRequest{Id: task, Input: input, Blob: ref})
		for data = slices.Grow(data[:0], size); err == nil && len(data) <= size; {
			var m *taskraftv1.DownloadBlobResponse
			m, err = stream.Recv()
			data = append(data, m.GetData()...)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if got := blobref.Of(data); got != ref {
		return nil, fmt.Errorf("the download is damaged: got blob %s, want %s", got, ref)
	}
	return data, nil
}

// transfer runs try on the leader, with retries, while it holds a slot of the semaphore.
func (c *Client) transfer(ctx context.Context, semaphore chan struct{}, try func(context.Context, taskraftv1.BlobServiceClient) error) error {
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
	case <-ctx.Done(): // Do returns the context's error
	}
	return c.tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return try(ctx, taskraftv1.NewBlobServiceClient(conn))
	})
}

// ForEachConcurrently calls transfer for each item, with up to MaxConcurrentTransfers calls at a
// time. After an error it starts no further calls, and returns the first error.
func ForEachConcurrently[T any](items []T, transfer func(T) error) error {
	var next atomic.Int64
	var firstErr atomic.Pointer[error]
	var wg sync.WaitGroup
	for range min(MaxConcurrentTransfers, len(items)) {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && firstErr.Load() == nil; i = next.Add(1) {
				if err := transfer(items[i-1]); err != nil {
					firstErr.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if firstErr.Load() != nil {
		return *firstErr.Load()
	}
	return nil
}
