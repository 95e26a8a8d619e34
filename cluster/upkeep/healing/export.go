package healing

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// A master with corrupt data gets an intact copy from another master through an export, which
// contains either selected items or a full snapshot. Exports need no leader, because everything
// that a master has applied is committed. A master serves one export at a time. The caller reads it
// in chunks: first an exportHeader in JSON, and then the content.

const (
	// exportChunkBytes is small enough not to delay the pings that share the connection.
	exportChunkBytes = 128 << 10
	// exportCallTimeout limits each call, and also how long the exporting master waits for the next
	// call.
	exportCallTimeout = 20 * time.Second
	// exportStallTimeout limits the wait for the next chunk. It is long because the exporting
	// master reads its whole state before it sends the first chunk.
	exportStallTimeout = 10 * time.Minute
)

// exportRequest requests items of the state, or a snapshot if Items is nil. The export must reflect
// at least the log index MinIndex.
type exportRequest struct {
	MinIndex uint64
	Items    *fsm.Wanted `json:",omitempty"`
}

type exportHeader struct {
	Index    uint64
	Snapshot *raft.SnapshotMeta `json:",omitempty"`
}

// exportRead asks for the next chunk of an export, or cancels it.
type exportRead struct {
	ID     string
	Cancel bool `json:",omitempty"`
}

// exportReply carries the next chunk of an export. Data is empty if the chunk is not ready yet.
type exportReply struct {
	Data []byte `json:",omitempty"`
	Done bool   `json:",omitempty"`
}

type exportServer struct {
	jobs    chan *exportJob
	current atomic.Pointer[exportJob]
}

// exportJob is an export that this master is serving.
type exportJob struct {
	exportRequest
	id     string
	ctx    context.Context
	cancel context.CancelFunc
	chunks chan []byte // closed after the last chunk
	err    error       // valid once chunks is closed
}

// handleExport starts an export and returns its id. It returns "" if another export is being
// served.
func (h *Healer) handleExport(_ context.Context, _ transport.Caller, r exportRequest) (string, error) {
	if h.Snapshots() == nil {
		return "", errors.New("raft is not running yet")
	}
	e := &exportJob{exportRequest: r, id: datadir.NewID(), chunks: make(chan []byte)}
	e.ctx, e.cancel = context.WithCancel(h.ctx)
	select {
	case h.exports.jobs <- e:
		h.exports.current.Store(e)
		return e.id, nil
	default:
		e.cancel()
		return "", nil
	}
}

func (h *Healer) handleExportRead(ctx context.Context, _ transport.Caller, r exportRead) (exportReply, error) {
	e := h.exports.current.Load()
	switch {
	case e == nil || e.id != r.ID:
		return exportReply{}, errors.New("the copy was abandoned")
	case r.Cancel:
		e.cancel()
		return exportReply{Done: true}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	select {
	case chunk, more := <-e.chunks:
		if !more {
			e.cancel()
			return exportReply{Done: true}, e.err
		}
		return exportReply{Data: chunk}, nil
	case <-ctx.Done():
		return exportReply{}, nil
	}
}

// serveExports serves one export after another until ctx is done.
func (h *Healer) serveExports(ctx context.Context) {
	for {
		select {
		case e := <-h.exports.jobs:
			e.err = await.Call(ctx, func() error { return h.writeExport(e) })
			// Return without closing e.chunks, because writeExport may still be sending on it.
			if ctx.Err() != nil {
				return
			}
			close(e.chunks)
			await.Sleep(e.ctx, exportCallTimeout) // lets the caller read the end of the export
			e.cancel()
		case <-ctx.Done():
			return
		}
	}
}

// send passes a copy of b to the caller's next read. It cancels the export if no read arrives in
// time.
func (e *exportJob) send(b []byte) error {
	ctx, cancel := context.WithTimeout(e.ctx, exportCallTimeout)
	defer cancel()
	select {
	case e.chunks <- bytes.Clone(b):
		return nil
	case <-ctx.Done():
		e.cancel()
		return ctx.Err()
	}
}

func (h *Healer) writeExport(e *exportJob) error {
	open := h.exportSnapshot
	if e.Items != nil {
		open = h.exportItems
	}
	header, content, err := open(e)
	if err != nil {
		return err
	}
	defer content.Close()
	head, err := json.Marshal(header)
	if err != nil {
		return err
	}
	all := io.MultiReader(bytes.NewReader(head), content)
	chunk := make([]byte, exportChunkBytes)
	for {
		n, readErr := io.ReadFull(all, chunk)
		if err := e.send(chunk[:n]); err != nil {
			return err
		}
		if readErr == io.EOF || readErr == io.ErrUnexpectedEOF {
			return nil
		} else if readErr != nil {
			return readErr
		}
	}
}

func (h *Healer) exportItems(e *exportJob) (exportHeader, io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(e.ctx, itemFetchTimeout)
	defer cancel()
	var items []byte
	var supplyErr error
	pos, err := h.Engine.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: e.MinIndex}, func(m *fsm.Machine) { items, supplyErr = m.Supply(e.Items) })
	return exportHeader{Index: pos.Index}, io.NopCloser(bytes.NewReader(items)), errors.Join(err, supplyErr)
}

// exportSnapshot opens the newest snapshot in the self-contained form that any master can read. If
// that snapshot is older than MinIndex, it takes a new one first.
func (h *Healer) exportSnapshot(e *exportJob) (exportHeader, io.ReadCloser, error) {
	s, minIndex := h.Snapshots(), max(e.MinIndex, 1)
	if applied := h.Applier.Index(); applied < minIndex {
		return exportHeader{}, nil, fmt.Errorf("it has applied the log only up to entry %d", applied)
	}
	if s.Snapshots.NewestIndex() < minIndex {
		if err := s.Take(e.ctx); err != nil {
			return exportHeader{}, nil, err
		}
	}
	meta, content, err := s.Snapshots.OpenNewest()
	if err != nil {
		return exportHeader{}, nil, err
	}
	return exportHeader{Index: meta.Index, Snapshot: meta}, content, nil
}
