package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const (
	quickLatency = 400 * time.Microsecond
	slowLatency  = 700 * time.Microsecond
)

// TestThrifty checks which followers receive every entry immediately. The others must receive all
// entries within maxBatchDelay, without delaying any commit.
func TestThrifty(t *testing.T) {
	const n = 200
	for _, tt := range []struct {
		name     string
		takes    []time.Duration
		nonvoter int // the number of the non-voting follower, counted from 1
		pause    time.Duration
		each     []bool
	}{
		{name: "three masters", takes: []time.Duration{slowLatency, quickLatency}, each: []bool{false, true}},
		{name: "five", takes: []time.Duration{quickLatency, slowLatency, slowLatency, quickLatency}, each: []bool{true, false, false, true}},
		{name: "two", takes: []time.Duration{quickLatency}, each: []bool{true}},
		{name: "the quickest has no vote", takes: []time.Duration{quickLatency / 2, slowLatency, quickLatency}, nonvoter: 1, each: []bool{false, false, true}},
		{name: "slow disks", takes: []time.Duration{2 * maxQuorumLatencyForBatching, 2 * maxQuorumLatencyForBatching}, each: []bool{true, true}},
		{name: "few entries", takes: []time.Duration{slowLatency, quickLatency}, pause: maxBatchDelay, each: []bool{true, true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t, tt.takes...)
				if tt.nonvoter > 0 {
					l.members.Servers[tt.nonvoter].Suffrage = raft.Nonvoter
				}
				var majority time.Duration
				for i, each := range tt.each {
					if each && (majority == 0 || tt.takes[i] < majority) {
						majority = tt.takes[i]
					}
				}
				for range n {
					if took := l.commit(1); took != majority {
						t.Fatalf("entry %d took %s, want %s", l.last, took, majority)
					}
					time.Sleep(tt.pause)
				}
				time.Sleep(maxBatchDelay)
				for i, f := range l.followers {
					if requests, last := f.received(); last != l.last || (tt.each[i] && requests != n) || (!tt.each[i] && requests > n/10) {
						t.Errorf("follower %d has entry %d of %d, by %d requests", i, last, l.last, requests)
					}
				}
			})
		})
	}
}

// A follower that stalls delays one entry by a few typical commit times, and is then moved to the
// reserve.
func TestReserveFollowerReplacesStalledOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t, quickLatency, slowLatency)
		l.commit(30)
		l.followers[0].latency.Store(int64(time.Second))
		if took, most := l.commit(1), 2*quickLatency+time.Millisecond+slowLatency; took > most {
			t.Errorf("the first entry took %s, want at most %s", took, most)
		}
		if took := l.commit(10); took != slowLatency {
			t.Errorf("the next ones took up to %s, want %s", took, slowLatency)
		}
	})
}

// A configuration change is never deferred, and neither is a large batch.
func TestConfigurationAndLargeEntriesAreNotDeferred(t *testing.T) {
	for name, log := range map[string]raft.Log{
		"members": {Type: raft.LogConfiguration},
		"bytes":   {Data: make([]byte, maxBatchBytes)},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t, quickLatency, slowLatency)
			l.commit(10)
			if _, last := l.followers[1].received(); last == l.last {
				t.Fatal("nothing is held back")
			}
			log.Index, log.Term = l.last+1, fakeTerm
			l.tr.SendAhead(l, []*raft.Log{&log})
			l.appendEntries([]*raft.Log{&log})
			if _, last := l.followers[1].received(); last != l.last {
				t.Errorf("%s: the follower in reserve has entry %d of %d", name, last, l.last)
			}
		})
	}
}
