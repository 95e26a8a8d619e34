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

// launchRaft calls startRaft and returns its result, but can give up on a call that hangs.
// startRaft writes to the log store, and after a disk failure such a write blocks forever, because
// returning an error would make Raft panic. The call therefore runs in another goroutine.
//
// If a fatal error arrives on the channel failed, or ctx is done, launchRaft waits only briefly for
// startRaft to return. After that, it abandons the goroutine together with its open files, and sets
// n.raftStuck. Pass nil for failed if supervise is already receiving the fatal errors.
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
		// This receive has consumed the fatal error. Report it again, so that supervise or Stop
		// sees it too.
		n.fail(f)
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
	go n.port.Close() // the port's handlers may be blocked in Raft
	// This hook is set only in a simulator. A simulator's process outlives the node, so close the
	// stores anyway, to release the goroutines that are blocked in them.
	if n.cfg.hooks.beforeRaftPanic != nil {
		go func() { _ = errors.Join(n.store.Close(), n.dir.Close()) }()
		n.history.Close()
	}
	return nil
}
