package healing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
)

var (
	errExportBusy = errors.New("it is serving another copy")
	errNoPeers    = errors.New("there is no other master")
)

// exportReader reads an export from another master, as an io.Reader.
type exportReader struct {
	ctx  context.Context
	port *transport.Port
	from transport.Peer
	id   string
	last exportReply
}

func (r *exportReader) call(method string, args, reply any) error {
	ctx, cancel := context.WithTimeout(r.ctx, exportCallTimeout)
	defer cancel()
	return r.port.Call(ctx, r.from, method, args, reply)
}

func (r *exportReader) Read(b []byte) (int, error) {
	for start := time.Now(); len(r.last.Data) == 0; {
		if r.last.Done {
			return 0, io.EOF
		}
		if time.Since(start) > exportStallTimeout {
			return 0, fmt.Errorf("nothing has arrived for %s", exportStallTimeout)
		}
		if err := r.call(methodExportRead, exportRead{ID: r.id}, &r.last); err != nil {
			return 0, err
		}
	}
	n := copy(b, r.last.Data)
	r.last.Data = r.last.Data[n:]
	return n, nil
}

// close cancels an unfinished export, so that the other master can serve the next one.
func (r *exportReader) close() {
	if !r.last.Done {
		ctx, cancel := context.WithTimeout(r.ctx, peers.NotifyTimeout)
		defer cancel()
		_ = r.port.Call(ctx, r.from, methodExportRead, exportRead{ID: r.id, Cancel: true}, nil) // if the call fails, the export times out
	}
}

// fetchFromAnyPeer passes the export of one master after another to use, until use returns nil. It
// retries busy masters until ctx is done.
func fetchFromAnyPeer(ctx context.Context, p *peers.Roster, r exportRequest, use func(exportHeader, io.Reader) error) error {
	var errs []error
	for remaining := p.Others(); len(remaining) > 0; {
		var busy []raft.Server
		for _, s := range remaining {
			switch err := fetchExport(ctx, p, s, r, use); {
			case err == nil:
				return nil
			case err == errExportBusy:
				busy = append(busy, s)
			default:
				errs = append(errs, fmt.Errorf("%s: %w", peers.NameOf(s.ID), err))
			}
		}
		remaining = busy
		if len(busy) > 0 && !await.Sleep(ctx, peers.RetryInterval) {
			return errExportBusy
		}
	}
	if len(errs) == 0 {
		return errNoPeers
	}
	return errors.Join(errs...)
}

// fetchExport requests an export from a master, and passes it to use. It returns errExportBusy if
// the master is serving another export.
func fetchExport(ctx context.Context, p *peers.Roster, from raft.Server, r exportRequest, use func(exportHeader, io.Reader) error) error {
	in := &exportReader{ctx: ctx, port: p.Port, from: peers.Endpoint(from)}
	if err := in.call(methodExport, r, &in.id); err != nil {
		return err
	}
	if in.id == "" {
		return errExportBusy
	}
	defer in.close()
	var header exportHeader
	d := json.NewDecoder(in)
	if err := d.Decode(&header); err != nil {
		return err
	}
	if header.Index < r.MinIndex {
		return fmt.Errorf("its copy ends at entry %d, before entry %d", header.Index, r.MinIndex)
	}
	return use(header, io.MultiReader(d.Buffered(), in))
}
