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
	// exportChunk is small enough not to hold up the pings on the same connection.
	exportChunk = 128 << 10
	// exportPatience bounds one call, and how long a master waits for the next one.
	exportPatience = 20 * time.Second
	// exportStall is how long a master may take for the next chunk. It reads its whole table before the first.
	exportStall = 10 * time.Minute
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

type exports struct {
	jobs    chan *export
	current atomic.Pointer[export]
}

// export is one that is being served.
type export struct {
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
	e := &export{exportRequest: r, id: datadir.NewID(), chunks: make(chan []byte)}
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
			await.Sleep(e.ctx, exportPatience) // until the caller has seen the end
			e.cancel()
		case <-ctx.Done():
			return
		}
	}
}

// send hands a chunk to the caller.
func (e *export) send(b []byte) error {
	ctx, cancel := context.WithTimeout(e.ctx, exportPatience)
	defer cancel()
	select {
	case e.chunks <- bytes.Clone(b):
		return nil
	case <-ctx.Done():
		e.cancel()
		return ctx.Err()
	}
}

func (h *Healer) writeExport(e *export) error {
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
	all, chunk := io.MultiReader(bytes.NewReader(head), content), make([]byte, exportChunk)
	for {
		size, end := io.ReadFull(all, chunk)
		if err := e.send(chunk[:size]); err != nil {
			return err
		}
		if end == io.EOF || end == io.ErrUnexpectedEOF {
			return nil
		} else if end != nil {
			return end
		}
	}
}

func (h *Healer) exportItems(e *export) (exportHeader, io.ReadCloser, error) {
	ctx, cancel := context.WithTimeout(e.ctx, itemsWithin)
	defer cancel()
	var items []byte
	var failed error
	at, err := h.Engine.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: e.MinIndex}, func(m *fsm.Machine) { items, failed = m.Supply(e.Items) })
	return exportHeader{Index: at.Index}, io.NopCloser(bytes.NewReader(items)), errors.Join(err, failed)
}

// exportSnapshot opens the newest snapshot in the form that every master can read. It takes one if that is too old.
func (h *Healer) exportSnapshot(e *export) (exportHeader, io.ReadCloser, error) {
	s, least := h.Snapshots(), max(e.MinIndex, 1)
	if applied := h.Applier.Index(); applied < least {
		return exportHeader{}, nil, fmt.Errorf("it has applied the log only up to entry %d", applied)
	}
	if s.Snapshots.NewestIndex() < least {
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
