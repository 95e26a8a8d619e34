package cluster

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
)

// launchResult is what startRaft came to.
type launchResult struct {
	node *raftNode
	err  error
}

// launchRaft runs startRaft on the side: it writes, and a log store whose disk has
// failed never returns from a write. When a fault comes first, or ctx ends, and
// startRaft does not return soon, it is left behind (n.stuck) with what it has
// open, because an error would make Raft panic. failed is nil where supervise
// takes the faults.
func (n *Node) launchRaft(ctx context.Context, failed <-chan *fault.Error) (*raftNode, error) {
	done, abandoned := make(chan launchResult), make(chan struct{})
	go func() {
		rn, err := n.startRaft()
		select {
		case done <- launchResult{rn, err}:
		case <-abandoned:
			n.closeAbandonedRaft(rn)
		}
	}()
	var cause error
	select {
	case l := <-done:
		return l.node, l.err
	case f := <-failed:
		n.fail(f) // supervise or Stop still takes it
		cause = f
	case <-ctx.Done():
		cause = ctx.Err()
	}
	grace := time.NewTimer(raftShutdownTimeout)
	defer grace.Stop()
	if n.isDiskHung() {
		grace.Reset(0)
	}
	select {
	case l := <-done:
		return l.node, l.err
	case <-grace.C:
		n.raftStuck = true
		close(abandoned)
		return nil, cause
	}
}

// closeAbandonedRaft closes what a startRaft that came back too late has opened.
func (n *Node) closeAbandonedRaft(rn *raftNode) {
	if rn != nil {
		if err := rn.raft.Shutdown().Error(); err != nil {
			n.log.Debug("raft not shut down", slog.Any("err", err))
		}
	}
	if err := n.closeStores(); err != nil {
		n.log.Warn("stores not closed", slog.Any("err", err))
	}
}

// isDiskHung reports that writes to the log store do not return.
func (n *Node) isDiskHung() bool { return n.storeFailed.Load() || n.store.Stats().Hung }

// releaseResources closes what the node has open, except under a startRaft left behind.
func (n *Node) releaseResources() error {
	if !n.raftStuck {
		return n.closeStores()
	}
	go n.port.Close()                       // its handlers may hang with Raft
	if n.cfg.hooks.beforeRaftPanic != nil { // the process goes on, and is to get rid of what hangs
		go func() { _ = errors.Join(n.store.Close(), n.dir.Close()) }()
		n.history.Close()
	}
	return nil
}
