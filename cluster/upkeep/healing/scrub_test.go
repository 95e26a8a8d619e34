package healing

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
	"github.com/taskraft/taskraft/fsm"
)

const scrubInterval = time.Minute

var must = upkeeptest.Must

// healerFixture is a running Healer and its master.
type healerFixture struct {
	*Healer
	master *upkeeptest.Master
	stop   func() // stops only the Healer
}

func startHealers(t *testing.T, n int) (all []healerFixture) {
	for _, m := range upkeeptest.NewMasters(t, n) {
		h := New(t.Context(), Config{
			Name: m.Peers.Name, ScrubRate: 1 << 30, ScrubInterval: scrubInterval, Log: m.Log,
			Dir: m.Dir, Store: m.Store, Disk: m.Disk, Peers: m.Peers.Roster, Replica: m.Replica, Applier: m.Applier, State: m.State,
			Engine: m.Engine, Leader: m.Leader, Snapshots: func() *snapshots.Taker { return m.Snapshots },
			Propose: m.Engine.Propose, CaughtUp: m.CaughtUp, CheckData: func([]*raft.SnapshotMeta) error { return nil },
		})
		h.Register(m.Peers.Port)
		m.Start()
		all = append(all, healerFixture{h, m, m.Go(h.Run)})
	}
	synctest.Wait()
	return all
}

// corruptFile flips a bit of text in the first file of the data directory that matches pattern and
// contains text.
func (f healerFixture) corruptFile(t *testing.T, pattern, text string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(f.Dir.Path(), pattern))
	must(t, err)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		must(t, err)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			content[at] ^= 4
			must(t, os.WriteFile(path, content, 0o600))
			return
		}
	}
	t.Fatalf("none of %s contains %q", pattern, text)
}

func (f healerFixture) wantStats(t *testing.T, want Stats) {
	t.Helper()
	got := f.Stats()
	got.Bytes = 0
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestScrubRepairsFromMemory(t *testing.T) {
	for pattern, text := range map[string]string{"identity.json": "incarnation", "snapshots/*/state.bin": "taskraft", "wal/*.wal": "last entry"} {
		t.Run(filepath.Base(pattern), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startHealers(t, 1)[0]
				must(t, f.Snapshots().Take(t.Context()))
				f.master.Submit("last entry")
				f.corruptFile(t, pattern, text)
				time.Sleep(scrubInterval * 5 / 2) // the second scrub must find nothing
				f.wantStats(t, Stats{Scrubs: 2, Found: 1, Repaired: 1})
			})
		})
	}
}

func TestFailedRepairKeepsTheAlarmAndIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startHealers(t, 1)[0]
		f.master.Submit("last entry")
		f.corruptFile(t, "wal/*.wal", "last entry")
		f.Leader.Set(leader.Leader{Name: "n2"}) // n2 is down, so no entry can be appended after the corrupt one
		f.Peers.SetInitialMembers([]raft.Server{{ID: "n2/a", Address: "n2:1"}})
		time.Sleep(scrubInterval * 5 / 2)
		f.wantStats(t, Stats{Scrubs: 2, Found: 1, Damaged: true})
		f.Leader.Set(leader.Leader{Name: "n1", Self: true})
		time.Sleep(2 * repairRetryInterval)
		f.wantStats(t, Stats{Scrubs: 2, Found: 1, Repaired: 1})
	})
}

func TestReportedDamageIsCountedAndStartsScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startHealers(t, 1)[0]
		f.ReportDamage("archive", io.ErrUnexpectedEOF)
		time.Sleep(time.Second)
		f.wantStats(t, Stats{Scrubs: 1, Found: 1})
	})
}

func TestOnlyUnreadableTasksCauseChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startHealers(t, 1)[0]
		for _, step := range []struct {
			err     error
			scrubs  uint64
			suspect bool
		}{{io.ErrClosedPipe, 0, false}, {&fsm.SpillError{Err: io.ErrUnexpectedEOF}, 1, true}} {
			f.NoteDamage(step.err)
			f.NoteFault(&fault.Error{Kind: fault.Disk, Err: step.err})
			time.Sleep(time.Second)
			f.wantStats(t, Stats{Scrubs: step.scrubs})
			if got := f.Dir.IsSuspect(); got != step.suspect {
				t.Errorf("after %v the snapshot is suspect: %t", step.err, got)
			}
		}
	})
}
