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

// An export is how a master with damaged data gets a copy from another one: some items, or a whole snapshot.
// It needs no leader, because everything that a master has applied is committed. A master serves one export at a
// time. Its bytes are an exportHeader in JSON and then the content, and the caller reads them in chunks.

const (
	// exportChunkBytes is small enough not to hold up the pings on the same connection.
	exportChunkBytes = 128 << 10
	// exportCallTimeout bounds one call, and how long a master waits for the next one.
	exportCallTimeout = 20 * time.Second
	// exportStallTimeout is how long a master may take for the next chunk. It reads its whole table before the first.
	exportStallTimeout = 10 * time.Minute
)

// exportRequest asks for items of the table, or else for a snapshot, as of MinIndex or later.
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

// exportReply has no data if the next chunk is not ready yet.
type exportReply struct {
	Data []byte `json:",omitempty"`
	Done bool   `json:",omitempty"`
}

type exportServer struct {
	jobs    chan *exportJob
	current atomic.Pointer[exportJob]
}

// exportJob is one that is being served.
type exportJob struct {
	exportRequest
	id     string
	ctx    context.Context
	cancel context.CancelFunc
	chunks chan []byte // closed at the end
	err    error       // valid then
}

// handleExport begins an export and returns its id, or "" while another one is being served.
func (h *Healer) handleExport(_ context.Context, _ transport.Caller, r exportRequest) (string, error) {
	if h.Snapshots() == nil {
		return "", errors.New("raft does not run yet")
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

// serveExports runs until ctx ends.
func (h *Healer) serveExports(ctx context.Context) {
	for {
		select {
		case e := <-h.exports.jobs:
			e.err = await.Call(ctx, func() error { return h.writeExport(e) })
			if ctx.Err() != nil { // it may still be writing
				return
			}
			close(e.chunks)
			await.Sleep(e.ctx, exportCallTimeout) // until the caller has seen the end
			e.cancel()
		case <-ctx.Done():
			return
		}
	}
}

// send hands a chunk to the caller.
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
	all, chunk := io.MultiReader(bytes.NewReader(head), content), make([]byte, exportChunkBytes)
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

// exportSnapshot opens the newest snapshot in the form that every master can read. It takes one if that is too old.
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
