package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxReconnectDelay is the longest time that a worker waits after losing its stream.
const maxReconnectDelay = 50 * time.Millisecond

// idleWorkerPool simulates idle workers that follow the leader. They speak the worker protocol over
// their own streams, all in this process. Each has its own connection as far as the limit on open
// files allows.
type idleWorkerPool struct {
	cluster     *localcluster.Cluster
	connections int
	size        int
	running     sync.WaitGroup

	lookupMu   sync.Mutex // held by the one worker that is looking up the leader
	lastLookup time.Time  // guarded by lookupMu
	current    atomic.Pointer[leaderConns]
	lastErr    atomic.Pointer[error] // the error with which the last stream ended
}

// leaderConns holds the pool's connections to one leader.
type leaderConns struct {
	leader     *localcluster.Master
	generation int // increases by one with each new leader
	conns      []*grpc.ClientConn
	attached   atomic.Int64
}

func (lc *leaderConns) close() {
	for _, conn := range lc.conns {
		conn.Close()
	}
}

// wait waits for all workers to exit, which they do when their context is done, and closes the
// connections.
func (p *idleWorkerPool) wait() {
	p.running.Wait()
	if h := p.current.Load(); h != nil {
		h.close()
	}
}

func (p *idleWorkerPool) leader() *localcluster.Master { return p.current.Load().leader }
func (p *idleWorkerPool) attachedCount() int           { return int(p.current.Load().attached.Load()) }
func (p *idleWorkerPool) leaderChanges() int           { return p.current.Load().generation }

// grow starts workers until there are n, and returns the leader when all are attached.
func (p *idleWorkerPool) grow(ctx context.Context, n int) (*localcluster.Master, error) {
	if err := p.refreshLeader(ctx, p.current.Load()); err != nil {
		return nil, err
	}
	slots := make(chan struct{}, attachConcurrency)
	for ; p.size < n; p.size++ {
		slots <- struct{}{}
		i := p.size
		p.running.Go(func() { p.runWorker(ctx, i, sync.OnceFunc(func() { <-slots })) })
	}
	return p.waitUntilAttached(ctx, nil)
}

// waitUntilAttached waits until every worker is attached to one leader other than old, and returns
// that leader.
func (p *idleWorkerPool) waitUntilAttached(ctx context.Context, old *localcluster.Master) (*localcluster.Master, error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	for {
		h := p.current.Load()
		if h.leader != old && int(h.attached.Load()) == p.size {
			return h.leader, nil
		}
		if sleep.For(ctx, 5*time.Millisecond) != nil {
			err := fmt.Errorf("%d of %d workers are attached", h.attached.Load(), p.size)
			if last := p.lastErr.Load(); last != nil {
				err = fmt.Errorf("%w; the last one without a stream: %w", err, *last)
			}
			return nil, err
		}
	}
}

// runWorker keeps a stream to the leader open until ctx is done. It calls afterFirstAttach as soon
// as its first attach has succeeded or failed, and again after later ones.
func (p *idleWorkerPool) runWorker(ctx context.Context, i int, afterFirstAttach func()) {
	for ctx.Err() == nil {
		h := p.current.Load()
		err := p.runStream(ctx, h, i, afterFirstAttach)
		afterFirstAttach()
		if ctx.Err() != nil {
			return
		}
		p.lastErr.Store(&err)
		if sleep.For(ctx, rand.N(maxReconnectDelay)) == nil {
			_ = p.refreshLeader(ctx, h) // after an error the loop tries again, unless ctx is done
		}
	}
}

// refreshLeader looks up the leader and replaces the connections old, unless another worker has
// already done so.
func (p *idleWorkerPool) refreshLeader(ctx context.Context, old *leaderConns) error {
	requestedAt := time.Now()
	p.lookupMu.Lock()
	defer p.lookupMu.Unlock()
	if p.current.Load() != old || p.lastLookup.After(requestedAt) {
		return nil
	}
	leader, err := p.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	p.lastLookup = time.Now()
	if old != nil && old.leader == leader {
		return nil // the stream broke for another reason
	}
	h := &leaderConns{leader: leader}
	for range p.connections {
		conn, err := grpc.NewClient(leader.GRPC, grpc.WithTransportCredentials(leader.Credentials()), grpc.WithIdleTimeout(0),
			// Use fixed windows, as the SDK does. To size them dynamically, gRPC responds to each
			// message with a ping.
			grpc.WithStaticStreamWindowSize(1<<20), grpc.WithStaticConnWindowSize(1<<20))
		if err != nil {
			return err
		}
		h.conns = append(h.conns, conn)
	}
	if old != nil {
		h.generation = old.generation + 1
		defer old.close()
	}
	p.current.Store(h)
	return nil
}

// runStream opens or resumes a session, and keeps it alive with heartbeats until the stream breaks.
func (p *idleWorkerPool) runStream(ctx context.Context, h *leaderConns, i int, onAttached func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := taskraftv1.NewWorkerServiceClient(h.conns[i%len(h.conns)]).Work(ctx)
	if err != nil {
		return err
	}
	err = s.Send(&taskraftv1.WorkerMessage{Attach: &taskraftv1.Attach{
		WorkerId: fmt.Sprintf("idle-%d", i), BootId: "1", Slots: 4, Queues: []*taskraftv1.QueueWeight{{Queue: "idle"}},
	}})
	if err != nil {
		return err
	}
	m, err := s.Recv()
	if err != nil {
		return fmt.Errorf("attach: %w", err)
	}
	h.attached.Add(1)
	defer h.attached.Add(-1)
	onAttached()
	interval := m.GetAttached().GetHeartbeatEvery().AsDuration()
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	defer cancel()
	heartbeats.Go(func() { sendHeartbeats(ctx, s, interval) })
	for {
		if _, err := s.Recv(); err != nil {
			return err
		}
	}
}

// sendHeartbeats sends heartbeats with a random phase, as independent workers would.
func sendHeartbeats(ctx context.Context, s grpc.BidiStreamingClient[taskraftv1.WorkerMessage, taskraftv1.MasterMessage], interval time.Duration) {
	if sleep.For(ctx, rand.N(interval)) != nil {
		return
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for seq := uint64(1); ; seq++ {
		if s.Send(&taskraftv1.WorkerMessage{Heartbeat: &taskraftv1.StreamHeartbeat{Seq: seq}}) != nil {
			return // Recv returns the error
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
