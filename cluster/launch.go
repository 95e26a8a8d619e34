package cluster

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
)

// launchResult is the result of startRaft.
type launchResult struct {
	node *raftNode
	err  error
}

// launchRaft runs startRaft in another goroutine, because startRaft writes to the log store, where
// a write never returns once the disk has failed. (Returning an error would make Raft panic.)
//
// If a fault arrives on failed or ctx is done, launchRaft waits briefly for startRaft. It then
// abandons the goroutine together with its open files, and sets n.raftStuck. Pass a nil channel if
// supervise is already receiving the faults.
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
		n.fail(f) // put the fault back, for supervise or Stop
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

// closeAbandonedRaft cleans up after a startRaft call that returned after launchRaft had abandoned
// it. rn is nil if that call failed.
func (n *Node) closeAbandonedRaft(rn *raftNode) {
	if rn != nil {
		if err := rn.raft.Shutdown().Error(); err != nil {
			n.log.Debug("failed to shut down raft", slog.Any("err", err))
		}
	}
	if err := n.closeStores(); err != nil {
		n.log.Warn("failed to close stores", slog.Any("err", err))
	}
}

// isDiskHung reports whether writes to the log store block, because a write is hung or the store
// has failed.
func (n *Node) isDiskHung() bool { return n.storeFailed.Load() || n.store.Stats().Hung }

// releaseResources closes the node's stores and port. If Raft is stuck in a write, it leaves the
// stores open, and closes the port in the background.
func (n *Node) releaseResources() error {
	if !n.raftStuck {
		return n.closeStores()
	}
	go n.port.Close()                       // the port's handlers may be blocked in Raft
	if n.cfg.hooks.beforeRaftPanic != nil { // a simulator's process keeps running, so it must get rid of the blocked goroutines
		go func() { _ = errors.Join(n.store.Close(), n.dir.Close()) }()
		n.history.Close()
	}
	return nil
}
