package chain

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup"
)

// download passes the stored bytes of a file to consume, and verifies their checksum. It returns
// backup.ErrDamaged only if it has received the whole file.
func (r Repository) download(ctx context.Context, f File, consume func(io.Reader) error) error {
	body := &resumingReader{ctx: ctx, repository: r, file: f}
	defer body.closeRequest()
	h := sha256.New()
	err := consume(io.TeeReader(body, h))
	// Read to the end even after an error. A cipher fails in the same way for a broken download, a
	// corrupt file and a wrong key, and only the checksum tells them apart.
	if _, readErr := io.Copy(h, body); readErr != nil {
		err = readErr
	} else if formatSum(h) != f.Sum {
		err = fmt.Errorf("%w: wrong checksum", backup.ErrDamaged)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return nil
}

// resumingReader reads a stored file. If a request breaks off or stalls, the reader requests the
// rest of the file. Files are immutable, so all requests return parts of the same content.
type resumingReader struct {
	ctx        context.Context
	repository Repository
	file       File

	offset  int64        // the number of bytes delivered
	request *fileRequest // nil between two requests
	err     error        // the final result, which every further Read repeats
}

// fileRequest is one call of Store.Get.
type fileRequest struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	body   io.ReadCloser // nil until the store has responded
}

func (r *resumingReader) Read(p []byte) (int, error) {
	if r.err != nil || len(p) == 0 {
		return 0, r.err
	}
	var n int
	start := time.Now()
	if r.request != nil {
		var err error
		n, err = r.readRequest(p, r.repository.stallTimeout(start))
		if errors.Is(err, io.EOF) && r.offset >= r.file.Size {
			r.err = io.EOF
		}
	}
	if n == 0 && r.err == nil {
		// Only a new request that delivers nothing counts as a failure of the store.
		r.err = r.repository.retry(r.ctx, start, func(stallTimeout time.Duration) (err error) {
			n, err = r.readRequest(p, stallTimeout)
			return err
		})
	}
	r.offset += int64(n)
	return n, r.err
}

// readRequest reads from the current request, which it starts if there is none. It returns either
// data or an error. After an error there is no current request.
func (r *resumingReader) readRequest(p []byte, stallTimeout time.Duration) (n int, err error) {
	if r.request == nil {
		ctx, cancel := context.WithCancelCause(r.ctx)
		r.request = &fileRequest{ctx: ctx, cancel: cancel}
	}
	request := r.request
	stallTimer := cancelOnStall(stallTimeout, request.cancel)
	defer stallTimer.Stop()
	if request.body == nil {
		request.body, err = r.repository.Store.Get(request.ctx, r.file.Name(), r.offset)
	}
	if err == nil {
		n, err = io.ReadAtLeast(request.body, p, 1)
	}
	if err == nil {
		return n, nil
	}
	if request.ctx.Err() != nil {
		err = context.Cause(request.ctx)
	}
	r.closeRequest()
	return 0, err
}

func (r *resumingReader) closeRequest() {
	if r.request == nil {
		return
	}
	if r.request.body != nil {
		_ = r.request.body.Close() // nothing was written
	}
	r.request.cancel(nil)
	r.request = nil
}
