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
	chunkBytes            = 256 << 10
	prepareThresholdBytes = 1 << 20
	// MaxConcurrentTransfers is how many transfers a Caller makes concurrently in each direction.
	MaxConcurrentTransfers = 4
)

// Client transfers the blobs of one cluster. Its methods retry like leaderconn.Tracker.Do, and return its errors.
type Client struct {
	tracker            *leaderconn.Tracker
	status             atomic.Pointer[cachedStatus]
	uploads, downloads chan struct{} // hold a token for each transfer
}

// New returns a Caller that uses the connections of f.
func New(tracker *leaderconn.Tracker) *Client {
	return &Client{tracker: tracker, uploads: make(chan struct{}, MaxConcurrentTransfers), downloads: make(chan struct{}, MaxConcurrentTransfers)}
}

// WithBlobSupport returns a context whose calls tell the masters that the caller can download blobs.
func WithBlobSupport(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, blobref.Header, "1")
}

// Owner is the queue of a producer's task, or the attempt of a worker.
type Owner struct {
	Queue       string
	Task, Fence uint64
}

// Upload stores data, whose reference is ref.
func (c *Client) Upload(ctx context.Context, o Owner, ref string, data []byte) error {
	digest, _, _ := blobref.Parse(ref)
	u := &taskraftv1.Upload{
		Size: uint32(len(data)), Sha256: digest, Queue: o.Queue, Task: o.Task, Fence: o.Fence,
		Sealed: len(data) > blobref.MaxSize, // CheckSize has seen the content type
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
				break // the response has the reason
			}
			first = nil
		}
		_, err = stream.CloseAndRecv()
		return err
	})
}

// Download returns a blob of a task, or of its input or child if that is not 0. It verifies the digest.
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

func (c *Client) transfer(ctx context.Context, semaphore chan struct{}, try func(context.Context, taskraftv1.BlobServiceClient) error) error {
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
	case <-ctx.Done(): // Do reports it
	}
	return c.tracker.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return try(ctx, taskraftv1.NewBlobServiceClient(conn))
	})
}

// ForEachConcurrently calls transfer for the items, a few at a time. It starts no further call after an error, and returns the first.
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
	if wg.Wait(); firstErr.Load() != nil {
		return *firstErr.Load()
	}
	return nil
}
