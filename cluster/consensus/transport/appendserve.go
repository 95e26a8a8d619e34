package transport

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// serveRaft dispatches a raft connection by its first byte. It serves the custom append format
// itself, and hands any other connection to the library.
func (p *Port) serveRaft(c *conn) {
	first := make([]byte, 1)
	_, err := io.ReadFull(c, first)
	p.mu.Lock()
	tr := p.raft
	p.mu.Unlock()
	switch {
	case err != nil || tr == nil:
	case first[0] == appendMagic:
		if err := tr.serveAppends(c); err != nil && !isHangup(err) {
			p.log.Debug("replication connection closed", "peer", c.peer.ID, "err", err)
		}
	case tr.stream.deliver(&boundedConn{Conn: &prefixedConn{c, io.MultiReader(bytes.NewReader(first), c)}, port: p}):
		return
	}
	c.Close()
}

// prefixedConn is a connection that first replays the bytes that were already read from it.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

func (b *prefixedConn) Read(p []byte) (int, error) { return b.reader.Read(p) }

// serveAppends passes a leader's requests in the custom format to Raft, one at a time, and writes
// the responses, until the connection is closed.
func (r *Raft) serveAppends(c *conn) error {
	from := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.peer.ID), Addr: []byte(JoinAddr(c.peer.ID, c.peer.Addr))}
	limited := &boundedConn{Conn: c, port: c.port}
	in := bufio.NewReader(limited)
	out := append(make([]byte, 0, responseBytes), appendMagic)
	answers := make(chan raft.RPCResponse, 1)
	for {
		_ = c.SetWriteDeadline(time.Now().Add(rpcTimeout)) // if the connection is closed, the write fails
		if _, err := limited.Write(out); err != nil {
			return err
		}
		args, err := readRequest(in)
		if err != nil {
			return err
		}
		args.RPCHeader = from
		select {
		case r.appends <- raft.RPC{Command: args, RespChan: answers}:
		case <-r.done:
			return nil
		}
		select {
		case a := <-answers:
			if a.Error != nil {
				return a.Error
			}
			out = appendResponse(out[:0], a.Response.(*raft.AppendEntriesResponse))
		case <-r.done:
			return nil
		}
	}
}
