package transport

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// rpcTimeout bounds each step of an RPC.
const rpcTimeout = 3 * time.Second

// Raft is the raft.Transport of a Port. It extends the library's NetworkTransport in these ways:
//   - It adds the server id to the address before every dial, so that each connection is verified
//     against the server that Raft intends to reach.
//   - It limits the size of AppendEntries requests in bytes.
//   - It keeps heartbeats off the library's fast path, and aligns them to a common beat.
//   - It owns the channel of incoming RPCs, so that a TimeoutNow can be injected locally.
type Raft struct {
	*raft.NetworkTransport
	stream    *streamLayer
	id        raft.ServerID
	addr      raft.ServerAddress // id@host:port
	rpcs      chan raft.RPC
	done      chan struct{}
	pacer     heartbeatPacer
	absent    absentFollowers
	closeOnce sync.Once

	catchUps catchUpTracker

	appends        chan raft.RPC // the requests that serveAppends has read
	spooled        chan spooledSnapshot
	newestIncoming atomic.Pointer[incomingSnapshot] // the only snapshot that is worth receiving, or nil before the first

	mu        sync.Mutex
	pipelines map[*pipeline]struct{} // nil once the transport is closed
}

var (
	_ raft.Transport   = (*Raft)(nil)
	_ raft.WithPreVote = (*Raft)(nil)
	_ raft.WithClose   = (*Raft)(nil)
)

// CheckRaft returns an error unless tr, which is to be passed to raft.NewRaft, implements the
// optional interfaces that the library detects by type assertion. Without them, pre-vote would be
// silently disabled.
func CheckRaft(tr raft.Transport) error {
	if _, ok := tr.(raft.WithPreVote); !ok {
		return fmt.Errorf("%T has no pre-vote", tr)
	}
	if _, ok := tr.(raft.WithClose); !ok {
		return fmt.Errorf("%T cannot be closed", tr)
	}
	return nil
}

// Raft opens the transport for raft.NewRaft. Call Adopt and Listen before, and Serve afterwards. A
// port has one transport at a time, so another can be opened only after its Close, which Raft's
// Shutdown also calls. log may be nil.
func (p *Port) Raft(log hclog.Logger) (*Raft, error) {
	if log == nil {
		log = hclog.NewNullLogger()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.state == stateClosed:
		return nil, ErrClosed
	case p.serverID == "":
		return nil, ErrNotAdopted
	case p.state == stateNew:
		return nil, errors.New("the raft port does not listen yet")
	case p.raft != nil:
		return nil, errors.New("the raft transport is open already")
	}
	s := newStreamLayer(p)
	r := &Raft{
		stream: s, id: raft.ServerID(p.serverID), addr: JoinAddr(p.serverID, p.cfg.Advertise),
		rpcs: make(chan raft.RPC), done: make(chan struct{}),
		appends: make(chan raft.RPC), spooled: make(chan spooledSnapshot), pipelines: map[*pipeline]struct{}{},
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: s, Logger: log, MaxPool: 3, MaxRPCsInFlight: 2, Timeout: rpcTimeout,
			MsgpackUseNewTimeFormat: true,
		}),
	}
	r.pacer = heartbeatPacer{interval: p.cfg.HeartbeatInterval, epoch: aligned.Epoch, stop: r.done}
	r.absent.backOnline = map[raft.ServerID]chan struct{}{}
	p.raft = r
	return r, nil
}

// deliverLoop delivers incoming RPCs to Raft one at a time, until the transport is closed. It
// merges the library's channel, to which only the library may write, with the transport's other
// sources.
func (r *Raft) deliverLoop(replica Replica) {
	for open := true; open; {
		select {
		case rpc := <-r.NetworkTransport.Consumer():
			open = r.dispatch(rpc, replica)
		case rpc := <-r.appends:
			open = r.dispatch(rpc, replica)
		case s := <-r.spooled:
			open = r.installIfUseful(s.rpc, replica)
			go s.spool.Close() // the spool has been read, and closing it may block on a hung disk
		case <-r.done:
			return
		}
	}
}

// dispatch checks and adjusts an incoming RPC, and delivers it to Raft. A snapshot is first
// received in the background. dispatch returns false if the transport is closed.
func (r *Raft) dispatch(rpc raft.RPC, replica Replica) bool {
	switch args := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if contradictsApplied(args, replica) {
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: args.RPCHeader, Term: args.Term}, errAheadOfLeader)
			return true
		}
		limitCommit(args)
		skipEntriesInSnapshot(args, replica)
	case *raft.InstallSnapshotRequest:
		r.receiveSnapshot(rpc, args, replica)
		return true
	}
	return r.deliver(rpc)
}

// Consumer returns the channel of incoming RPCs, including heartbeats.
func (r *Raft) Consumer() <-chan raft.RPC { return r.rpcs }

// SetHeartbeatHandler does nothing. Heartbeats take the ordinary path through Raft's main loop,
// because the fast path lets logs diverge (hashicorp/raft#695).
func (r *Raft) SetHeartbeatHandler(h func(raft.RPC)) {
	// This seeded bug lets heartbeats bypass Raft's main loop, so that masters can have different
	// entries at the same index (C2).
	if mutant.On("M27") {
		r.NetworkTransport.SetHeartbeatHandler(h)
	}
}

// Close closes the transport and all raft connections. The port stays open.
func (r *Raft) Close() error {
	var err error
	r.closeOnce.Do(func() {
		close(r.done)
		r.closePipelines()
		err = r.NetworkTransport.Close()
		r.stream.port.mu.Lock()
		r.stream.port.raft = nil
		r.stream.port.mu.Unlock()
	})
	return err
}

// LocalAddr returns id@host:port.
func (r *Raft) LocalAddr() raft.ServerAddress { return r.addr }

// EncodePeer returns id@host:port, which is the key under which Raft stores its vote.
func (r *Raft) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(ensureServerID(id, addr))
}

// AppendEntriesPipeline implements raft.Transport.
func (r *Raft) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	var p raft.AppendPipeline
	p, err := r.newSender(id, ensureServerID(id, target))
	if errors.Is(err, errOlderFollower) {
		r.stream.port.log.Debug("falling back to the raft library's pipeline", "peer", id, "err", err)
		p, err = r.NetworkTransport.AppendEntriesPipeline(id, ensureServerID(id, target))
	}
	if err != nil {
		return nil, err
	}
	wrapped := &pipeline{AppendPipeline: p, raft: r, to: id, resendInterval: resendAfterBeats * r.pacer.interval, wake: make(chan struct{}, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pipelines == nil {
		return nil, errors.Join(ErrClosed, p.Close())
	}
	r.pipelines[wrapped] = struct{}{}
	return wrapped, nil
}

// Wake notifies the pipelines to the followers, if there are any, that the log has new entries,
// which Raft is about to send.
func (p *Port) Wake() {
	p.mu.Lock()
	r := p.raft
	p.mu.Unlock()
	if r != nil {
		r.Wake()
	}
}

// Wake interrupts the sleep of all idle pipelines.
func (r *Raft) Wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.pipelines {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
}

// closePipelines closes the replication pipelines to all followers, to unblock any calls that wait
// in them. hashicorp/raft's own pipeline stops reading responses once the follower has responded
// with a later term. A call that sends into that pipeline could then block forever, and Raft's
// shutdown would wait for the call.
func (r *Raft) closePipelines() {
	r.mu.Lock()
	all := r.pipelines
	r.pipelines = nil
	r.mu.Unlock()
	for p := range all {
		_ = p.AppendPipeline.Close() // the error concerns only the connection, which is being closed anyway
	}
}

// AppendEntries implements raft.Transport.
func (r *Raft) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		r.pacer.wait()
	}
	trimEntries(args)
	if !isHeartbeat(args) {
		r.catchUps.recordRequest(id, args)
	}
	err := r.NetworkTransport.AppendEntries(id, ensureServerID(id, target), args, resp)
	if isHeartbeat(args) {
		r.absent.recordHeartbeat(id, err == nil)
	} else if err != nil {
		r.absent.awaitReturn(id, args.Term, r.done)
	}
	return err
}

// RequestVote implements raft.Transport.
func (r *Raft) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return r.NetworkTransport.RequestVote(id, ensureServerID(id, target), args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (r *Raft) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return r.NetworkTransport.RequestPreVote(id, ensureServerID(id, target), args, resp)
}

// LocalSnapshot is a snapshot that refers to other files on this master. It must be converted into
// a self-contained snapshot before it is sent to another master.
type LocalSnapshot interface {
	// Whole returns the equivalent full snapshot, and its size.
	Whole() (io.ReadCloser, int64, error)
}

// InstallSnapshot implements raft.Transport.
func (r *Raft) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	done := r.catchUps.beginTransfer(id, args.LastLogIndex)
	err := r.sendSnapshot(id, target, args, resp, data)
	done(err == nil && resp.Success)
	return err
}

func (r *Raft) sendSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if local, ok := data.(LocalSnapshot); ok {
		term, err := r.probeTerm(id, target, args)
		if err != nil || term > args.Term {
			resp.Term = term
			return err
		}
		whole, size, err := local.Whole()
		if err != nil {
			return fmt.Errorf("make a snapshot for %s: %w", id, err)
		}
		defer whole.Close()
		args.Size, data = size, whole
	}
	return r.NetworkTransport.InstallSnapshot(id, ensureServerID(id, target), args, resp, data)
}

// probeTerm sends a heartbeat to a master, and returns the master's term. It is called before a
// LocalSnapshot is converted for sending. The conversion is slow, and would otherwise be repeated
// each time that Raft retries an unreachable master.
func (r *Raft) probeTerm(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest) (term uint64, err error) {
	var resp raft.AppendEntriesResponse
	err = r.NetworkTransport.AppendEntries(id, ensureServerID(id, target), &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term}, &resp)
	return resp.Term, err
}

// TimeoutNow implements raft.Transport.
func (r *Raft) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return r.NetworkTransport.TimeoutNow(id, ensureServerID(id, target), args, resp)
}

// JoinAddr returns id@host:port, the form of addresses inside Raft.
func JoinAddr(serverID, addr string) raft.ServerAddress {
	return raft.ServerAddress(serverID + "@" + addr)
}

// SplitAddr splits id@host:port into its parts. serverID is empty if the address has no id.
func SplitAddr(a raft.ServerAddress) (serverID, addr string) {
	i := strings.LastIndexByte(string(a), '@')
	if i < 0 {
		return "", string(a)
	}
	return string(a[:i]), string(a[i+1:])
}

// ensureServerID prefixes an address with the server id, unless it already has one.
func ensureServerID(id raft.ServerID, a raft.ServerAddress) raft.ServerAddress {
	if strings.IndexByte(string(a), '@') >= 0 {
		return a
	}
	return JoinAddr(string(id), string(a))
}
