package transport

import (
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/transport/transporttest"
)

// chanFSM is a state machine that sends the data of each applied entry on the channel.
type chanFSM chan string

func (a chanFSM) Apply(l *raft.Log) any {
	a <- string(l.Data)
	return nil
}
func (chanFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("no snapshots here") }
func (chanFSM) Restore(io.ReadCloser) error         { return errors.New("no snapshots here") }

// member is one Raft node of a test.
type member struct {
	*raft.Raft
	port  *Port
	tr    *Raft
	net   *transporttest.Net
	store *raft.InmemStore
	fsm   chanFSM
}

// openTrio opens three ports with their Raft transports, but does not start Raft.
func openTrio(t *testing.T) ([]*member, raft.Configuration) {
	t.Helper()
	var members []*member
	var conf raft.Configuration
	for _, id := range []string{"n1/a", "n2/b", "n3/c"} {
		m := &member{net: new(transporttest.Net), store: raft.NewInmemStore(), fsm: make(chanFSM, 10_000)}
		cfg := testConfig()
		cfg.Dial = m.net.Dial
		m.port = listen(t, id, cfg)
		var err error
		if m.tr, err = m.port.Raft(nil); err != nil {
			t.Fatal(err)
		}
		members = append(members, m)
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(m.port.Addr())})
	}
	return members, conf
}

// start runs Raft on a member; logs and tr may differ from the member's own.
func (m *member) start(t *testing.T, conf raft.Configuration, logs raft.LogStore, tr raft.Transport, change func(*raft.Config)) {
	t.Helper()
	if err := CheckRaft(tr); err != nil {
		t.Fatal(err)
	}
	c := raft.DefaultConfig()
	c.LocalID = m.tr.id
	c.LogOutput = io.Discard
	c.HeartbeatTimeout = time.Second
	c.ElectionTimeout = time.Second
	c.LeaderLeaseTimeout = time.Second
	if change != nil {
		change(c)
	}
	snaps := raft.NewInmemSnapshotStore()
	if err := raft.BootstrapCluster(c, m.store, m.store, snaps, tr, conf); err != nil {
		t.Fatal(err)
	}
	var err error
	if m.Raft, err = raft.NewRaft(c, m.fsm, logs, m.store, snaps, tr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Shutdown().Error() })
	m.tr.Serve(&testReplica{Raft: m.Raft, logs: m.store})
}

// startTrio starts three Raft nodes, and elects the first.
func startTrio(t *testing.T, change func(*raft.Config)) []*member {
	t.Helper()
	members, conf := openTrio(t)
	for _, m := range members {
		m.start(t, conf, m.store, m.tr, change)
	}
	members[0].elect(t)
	for _, m := range members {
		m.awaitFollowing(t, members[0])
	}
	return members
}

// elect makes a member the leader, using only InjectTimeoutNow. That makes the member a candidate
// immediately. If it is a follower again, it has lost to another election, and stands once more.
func (m *member) elect(t *testing.T) {
	t.Helper()
	eventually(t, string(m.tr.id)+" leads", func() bool {
		if m.State() == raft.Follower {
			if err := m.tr.InjectTimeoutNow(testContext(t)); err != nil {
				t.Fatal(err)
			}
		}
		return m.State() == raft.Leader
	})
}

// awaitFollowing waits until a member knows its leader, is in the leader's term, and has the
// leader's log. With a shorter log, it could not win an election.
func (m *member) awaitFollowing(t *testing.T, leader *member) {
	t.Helper()
	eventually(t, string(m.tr.id)+" follows "+string(leader.tr.id), func() bool {
		_, id := m.LeaderWithID()
		return id == leader.tr.id && m.CurrentTerm() == leader.CurrentTerm() && m.LastIndex() == leader.LastIndex()
	})
}

func TestInjectTimeoutNow(t *testing.T) {
	members := startTrio(t, nil)
	before := members[0].CurrentTerm()
	members[2].elect(t)
	if term := members[2].CurrentTerm(); term <= before {
		t.Errorf("elected in term %d, the one before was %d", term, before)
	}
	for _, m := range members {
		m.awaitFollowing(t, members[2])
		addr, _ := m.LeaderWithID()
		if id, hostport := SplitAddr(addr); id != "n3/c" || hostport != members[2].port.Addr() {
			t.Errorf("%s has its leader at %q", m.tr.id, addr)
		}
	}
	if err := members[2].Apply([]byte("x"), 0).Error(); err != nil {
		t.Error(err)
	}
	if err := members[2].Shutdown().Error(); err != nil {
		t.Error(err)
	}
	if err := members[2].tr.InjectTimeoutNow(testContext(t)); !errors.Is(err, ErrClosed) {
		t.Errorf("inject after shutdown: %v", err)
	}
	if tr, err := members[2].port.Raft(nil); err != nil {
		t.Errorf("reopen: %v", err)
	} else if _, err := members[2].port.Raft(nil); err == nil {
		t.Error("two raft transports at once")
	} else if err := tr.Close(); err != nil {
		t.Error(err)
	}
}

// A partitioned member raises no term, either while it is alone or when it returns. Without
// pre-vote, it would.
func TestPreVoteIsKept(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	members := startTrio(t, nil)
	leader, lone := members[0], members[2]
	term := leader.CurrentTerm()
	isolateMember(lone, members[:2])
	dials := func() int { return lone.net.Dials(leader.port.Addr()) }
	eventually(t, "the lone member stands for election", func() bool { return lone.State() == raft.Candidate })
	tried := dials()
	eventually(t, "it asks for votes", func() bool { return dials() > tried+1 })
	if got := lone.CurrentTerm(); got != term {
		t.Errorf("the lone member went from term %d to %d", term, got)
	}
	before := leader.CurrentTerm()
	reconnectMember(lone, members[:2])
	eventually(t, "the lone member is back", func() bool {
		_, id := lone.LeaderWithID()
		return id != "" && lone.State() == raft.Follower
	})
	if leader.State() != raft.Leader || leader.CurrentTerm() != before || lone.CurrentTerm() != before {
		t.Errorf("terms %d and %d after the return, want %d and the same leader", leader.CurrentTerm(), lone.CurrentTerm(), before)
	}
}

func TestWithoutPreVoteTermsGrow(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	members := startTrio(t, func(c *raft.Config) { c.PreVoteDisabled = true })
	lone, term := members[2], members[2].CurrentTerm()
	isolateMember(lone, members[:2])
	eventually(t, "the lone member raises its term", func() bool { return lone.CurrentTerm() > term+1 })
}

func isolateMember(lone *member, others []*member) {
	for _, m := range others {
		m.net.Reject(lone.port.Addr())
		lone.net.Reject(m.port.Addr())
	}
}

func reconnectMember(lone *member, others []*member) {
	for _, m := range others {
		m.net.Allow(lone.port.Addr())
		lone.net.Allow(m.port.Addr())
	}
}

// slowStore delays every write, as a disk does.
type slowStore struct {
	*raft.InmemStore
	d time.Duration
}

func (s slowStore) StoreLogs(l []*raft.Log) error {
	<-time.After(s.d)
	return s.InmemStore.StoreLogs(l)
}

// Heartbeats that queue behind writes of 20 ms do not depose the leader, over several heartbeat
// timeouts under load.
func TestSerialHeartbeatsAreStable(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	members, conf := openTrio(t)
	for _, m := range members {
		m.start(t, conf, slowStore{m.store, 20 * time.Millisecond}, m.tr, nil)
	}
	leader := members[0]
	leader.elect(t)
	term := leader.CurrentTerm()
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() {
			for range 60 {
				if err := leader.Apply([]byte("x"), 0).Error(); err != nil {
					t.Errorf("apply: %v", err)
					return
				}
			}
		})
	}
	writers.Wait()
	if leader.State() != raft.Leader || leader.CurrentTerm() != term {
		t.Errorf("%s in term %d, want the leader of term %d", leader.State(), leader.CurrentTerm(), term)
	}
}

// To Raft too, an isolated leader appears dead. It returns as a follower.
func TestIsolatedLeaderIsReplaced(t *testing.T) {
	members := startTrio(t, nil)
	members[0].port.Isolate()
	members[1].elect(t)
	if err := members[0].port.Resume(); err != nil {
		t.Fatal(err)
	}
	members[0].awaitFollowing(t, members[1])
}

func TestCheckRaft(t *testing.T) {
	m, _ := openTrio(t)
	if err := CheckRaft(struct{ raft.Transport }{m[0].tr}); err == nil {
		t.Error("a transport without pre-vote passed")
	}
}
