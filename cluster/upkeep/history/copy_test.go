package history_test

import (
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// settleTime is enough virtual time for the stores to write, and to retry a copy.
const settleTime = time.Minute

var must = upkeeptest.Must

// archiveTask adds a task that retention immediately moves to the archive.
func archiveTask(m *upkeeptest.Master, payload string) {
	m.Commit(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: int64(24 * time.Hour)}}})
	settings := &fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}
	m.Commit(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "q", Settings: settings}}})
	id := m.Submit(payload)
	m.Commit(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{id}}}})
	time.Sleep(settleTime)
}

// A record that is too large for a single call between masters is still transferred.
func TestLargeArchivedTaskReachesAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		masters := upkeeptest.NewMasters(t, 2)
		masters[0].Start()
		payload := make([]byte, fsm.MaxPayload)
		rand.Read(payload)
		archiveTask(masters[0], string(payload))
		peer := masters[1].History.ArchivePeers()[0]
		r := archive.ReadRequest{Series: fsm.SeriesFailed, Span: segment.Span{From: 1, To: 1}}
		block, err := peer.Read(t.Context(), r)
		if err != nil || len(block) <= len(payload) {
			t.Errorf("got %d bytes, %v", len(block), err)
		}
	})
}

// An unreachable peer counts as down only if another master is the leader. Otherwise this master
// may be the partitioned one.
func TestPeerIsDownOnlyIfAnotherMasterLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := upkeeptest.NewMasters(t, 2)[0]
		for name, want := range map[string]bool{"": false, "n2": false, "n3": true} {
			m.Leader.Set(leader.Leader{Name: name})
			if _, err := m.History.ArchivePeers()[0].Inventory(t.Context()); err == nil || errors.Is(err, backfill.ErrDown) != want {
				t.Errorf("with leader %q: %v", name, err)
			}
		}
	})
}

func TestOnlyAJoinedMasterCopiesUntilItHasCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		masters := upkeeptest.NewMasters(t, 2)
		founder, joiner := masters[0], masters[1]
		founder.Behind.Store(true)
		joiner.Behind.Store(true)
		founder.Start()
		joiner.StartJoined()
		if founder.History.Copying() || !joiner.History.Copying() {
			t.Errorf("the founder copies: %t, the joiner: %t", founder.History.Copying(), joiner.History.Copying())
		}
		founder.Peers.Answer(peers.Pong{Running: true})
		joiner.Go(joiner.Peers.Run)
		founder.Behind.Store(false)
		joiner.Behind.Store(false)
		time.Sleep(settleTime)
		if c := joiner.History.Status().Copy; c != nil {
			t.Errorf("it still copies: %+v", c)
		}
	})
}

func TestCopyWaitsForAMasterThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		masters := upkeeptest.NewMasters(t, 2)
		m := masters[0]
		m.Leader.Set(leader.Leader{Name: "n1", Self: true})
		m.Behind.Store(true)
		m.StartJoined()
		m.Behind.Store(false)
		time.Sleep(settleTime)
		if c := m.History.Copy(); c.Done || !c.Waiting || m.History.Copying() {
			t.Errorf("got %+v, want it to wait without holding up the running masters", c)
		}
		masters[1].Start()
		time.Sleep(settleTime)
		if c := m.History.Copy(); !c.Done {
			t.Errorf("after the master's return: %+v", c)
		}
	})
}

func TestHistoryRestoreSurvivesStoreOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &upkeeptest.BackupStore{Dir: chain.Dir(t.TempDir())}
		backups := chain.Config{Store: bucket, Retention: time.Hour, History: true}
		origin := startMaster(t)
		archiveTask(origin, "a")
		uploader := mirror.NewUploader(backups, origin.Dir.Identity().ClusterID, mirror.NewDeletionSpool(origin.Dir.DeletionsPath()), new(chain.Counters), origin.Log, origin.History.Sources()...)
		must(t, uploader.Pass(t.Context(), mirror.State{Now: time.Now(), Complete: true}))

		bucket.Down.Store(true)
		m := upkeeptest.NewMasters(t, 1)[0]
		m.History.Backups = backups
		m.Start()
		m.Go(m.History.Run)
		m.Restore(origin.Backup())
		time.Sleep(settleTime)
		if c := m.History.Status().Copy; c == nil || !errors.Is(c.Err, upkeeptest.ErrStoreDown) {
			t.Errorf("got %+v, want the store's error", c)
		}
		bucket.Down.Store(false)
		time.Sleep(settleTime)
		if s := m.History.Status(); s.Copy != nil || s.Lost || s.Archive.Tasks[fsm.SeriesFailed] != 1 {
			t.Errorf("got %+v, want a complete archive of one task", s)
		}
		if got := nextCreated(t, openFeed(t, m, history.EventsStart{Inherited: true, Oldest: true})); got != 1 {
			t.Errorf("the inherited events begin with task %d, want 1", got)
		}
	})
}
