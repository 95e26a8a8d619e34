package rpc_test

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// startUpgraded starts a master from the data directory of the release with this feature level.
func startUpgraded(t *testing.T, level int) *testMaster {
	return startMasterWith(t, nil, withReleasedData(t, level))
}

// withReleasedData returns an option that fills a master's data directory with the frozen data of a
// feature level.
func withReleasedData(t *testing.T, level int) func(*cluster.Config) {
	return func(cfg *cluster.Config) {
		unpackDataDir(t, fmt.Sprintf("../cluster/testdata/v%d/wal.tar.zst", level), cfg.DataDir)
		// The only member's address is part of the data. Nothing listens on it or dials it.
		cfg.Advertise = "127.84.65.83:17401"
		cfg.Peers[0].Raft = cfg.Advertise
	}
}

func finalize(t *testing.T, m *testMaster, level uint32) {
	t.Helper()
	// Finalizing is rejected until the master has recorded its new version.
	for deadline := time.Now().Add(time.Minute); ; <-time.After(20 * time.Millisecond) {
		err := m.node.Finalize(t.Context(), level, false)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// SDKs send the fields of level 8 without knowing the cluster's level.
func TestDefaultsChangeAtLevel8(t *testing.T) {
	m, ctx := startUpgraded(t, 7), t.Context()
	schedules := taskraftv1.NewScheduleServiceClient(m.conn)
	for i, want := range []struct {
		timeout   time.Duration
		overlap   taskraftv1.OverlapPolicy
		sharesKey bool
		app       string
	}{{5 * time.Minute, taskraftv1.OverlapPolicy_OVERLAP_ALLOW, true, ""}, {time.Hour, taskraftv1.OverlapPolicy_OVERLAP_LATEST, false, "*"}} {
		finalize(t, m, uint32(7+i))
		name := fmt.Sprint("level", 7+i)
		id := submit(t, m, &spec{Queue: name, Kind: "a", UniqueKey: name, SubmittedBy: 1})
		if other := submit(t, m, &spec{Queue: "elsewhere", UniqueKey: name}); (other == id) != want.sharesKey {
			t.Errorf("%s: two queues have the tasks %d and %d", name, id, other)
		}
		if _, err := m.SignalTask(ctx, &taskraftv1.SignalTaskRequest{UniqueKey: name, Queue: name, Kind: new("a"), Name: "go"}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		created, err := schedules.CreateSchedule(ctx, &taskraftv1.CreateScheduleRequest{
			Name: name, KeepOwner: true, Spec: &taskraftv1.ScheduleSpec{Cron: "@yearly", Task: &spec{}},
		})
		if got := created.GetSchedule().GetSpec().GetOverlap(); err != nil || got != want.overlap {
			t.Errorf("%s: the schedule has the policy %v, %v", name, got, err)
		}
		// The same worker polls at both levels, so its session must gain the declarations.
		polled, err := m.RequestTask(ctx, &taskraftv1.RequestTaskRequest{
			WorkerId: "upgraded", BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: name}}, Slots: 2, Max: 1, PollSeq: uint64(i + 1),
			Wait: durationpb.New(time.Minute), Steps: true, Supervises: true, Declarations: &taskraftv1.Declarations{},
		})
		if got := polled.GetAssignments(); err != nil || len(got) != 1 || got[0].GetTimeout().AsDuration().Round(5*time.Minute) != want.timeout {
			t.Fatalf("%s: got %v, %v, want a timeout of %v", name, got, err, want.timeout)
		}
		complete := &taskraftv1.Completion{Task: id, Fence: polled.GetAssignments()[0].GetFence()}
		if _, err := m.CompleteTask(ctx, &taskraftv1.CompleteTaskRequest{WorkerId: "upgraded", BootId: "b", Completion: complete}); err != nil {
			t.Fatal(err)
		}
		_, err = m.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(state *fsm.Machine) {
			if s := state.SessionOf("upgraded"); s.App != want.app || s.Supervises != (i == 1) {
				t.Errorf("%s: the session is %+v", name, s)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// unpackDataDir extracts a frozen data directory.
func unpackDataDir(t *testing.T, archive, dir string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Open(archive)
	check(err)
	defer f.Close()
	z, err := zstd.NewReader(f)
	check(err)
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)
		data, err := io.ReadAll(r)
		check(err)
		path := filepath.Join(dir, h.Name)
		check(os.MkdirAll(filepath.Dir(path), 0o700))
		check(os.WriteFile(path, data, 0o600))
	}
}
