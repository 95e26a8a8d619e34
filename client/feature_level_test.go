package client

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// versionedMaster is a fake master whose version the test can change.
type versionedMaster struct {
	level, statusCalls, otherCalls atomic.Uint32
}

func startVersionedMaster(t *testing.T, level uint32) (*versionedMaster, *Client) {
	m, cluster := new(versionedMaster), newFakeState(t, 1).cluster
	m.level.Store(level)
	cluster.CallServesStatus = true
	cluster.Call = func(_ context.Context, _ *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		if _, ok := req.(*taskraftv1.GetStatusRequest); ok {
			m.statusCalls.Add(1)
			return &taskraftv1.GetStatusResponse{Name: "n1", Version: "v0", FeatureLevel: m.level.Load(), NewestFeatureLevel: m.level.Load()}, nil
		}
		m.otherCalls.Add(1)
		return &taskraftv1.GetTaskResponse{Task: &taskraftv1.Task{Id: 1}, Position: cluster.Position(1)}, nil
	}
	return m, newClient(t, cluster.Addrs()...)
}

func (m *versionedMaster) wantRejection(t *testing.T, err error, text string) {
	t.Helper()
	if !hasReason(err, reason.LevelRefused) || !strings.Contains(err.Error(), text) || m.otherCalls.Load() > 0 {
		t.Errorf("got %v after %d calls, want LEVEL_REFUSED with %q and no call", err, m.otherCalls.Load(), text)
	}
}

func TestAMasterFromBeforeThePreviousReleaseGetsNoCall(t *testing.T) {
	m, c := startVersionedMaster(t, feature.Floor-1)
	const text = "master n1 runs version v0, which is too old"
	_, err := c.Submit(t.Context(), Task{})
	m.wantRejection(t, err, text)
	_, err = c.Get(t.Context(), 1)
	m.wantRejection(t, err, text)

	m.level.Store(feature.Floor)
	m.statusCalls.Store(0)
	var reads sync.WaitGroup
	for range 10 {
		reads.Go(func() {
			if _, err := c.Get(t.Context(), 1); err != nil {
				t.Error(err)
			}
		})
	}
	reads.Wait()
	if n := m.statusCalls.Load(); n != 1 {
		t.Errorf("after the upgrade, the version was requested %d times, want once", n)
	}
}

func TestThePreviousReleaseGetsNoOptionThatItWouldIgnore(t *testing.T) {
	m, c := startVersionedMaster(t, feature.Floor)
	const text = "needs a version with feature level 8"
	_, err := c.RetryWith(t.Context(), 1, RetryOptions{FromStart: true})
	m.wantRejection(t, err, text)
	m.wantRejection(t, c.HoldUpgrade(t.Context(), true), text)
}
