package transport

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestHeartbeatsShareABeat simulates two of Raft's heartbeat loops. Each requests a heartbeat after
// a varying delay of between half a beat and a whole beat.
func TestHeartbeatsShareABeat(t *testing.T) {
	const every, beats = 100 * time.Millisecond, 50
	synctest.Test(t, func(t *testing.T) {
		m := heartbeatPacer{interval: every, epoch: time.Now()}
		sent := make([][]time.Duration, 2)
		var loops sync.WaitGroup
		for i := range sent {
			loops.Go(func() {
				for n := range beats {
					time.Sleep(every/2 + time.Duration((n*7+i*3)%10)*every/20)
					m.wait()
					sent[i] = append(sent[i], time.Since(m.epoch))
				}
			})
		}
		loops.Wait()
		for i, at := range sent {
			for n := 1; n < len(at); n++ {
				if pause := at[n] - at[n-1]; pause > every+every/4 {
					t.Errorf("follower %d waited %s for a heartbeat, want at most a beat of %s", i, pause, every)
				}
			}
		}
		shared := 0
		for n := range beats {
			if sent[0][n] == sent[1][n] {
				shared++
			}
		}
		if shared < beats*9/10 {
			t.Errorf("%d of %d heartbeats went out together", shared, beats)
		}
	})
}

func TestHeartbeatPacerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		m := heartbeatPacer{interval: time.Hour, epoch: time.Now().Add(-30 * time.Minute), stop: stop}
		time.AfterFunc(time.Second, func() { close(stop) })
		began := time.Now()
		m.wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("it waited %s, want until the stop after 1s", took)
		}
		off := heartbeatPacer{}
		off.wait()
	})
}

func TestIsHeartbeat(t *testing.T) {
	for _, tt := range []struct {
		name string
		args raft.AppendEntriesRequest
		want bool
	}{
		{"heartbeat", raft.AppendEntriesRequest{Term: 3}, true},
		{"commit index", raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}, false},
		{"first entry of a log", raft.AppendEntriesRequest{Term: 1, Entries: entriesOfSizes(1)}, false},
	} {
		if got := isHeartbeat(&tt.args); got != tt.want {
			t.Errorf("%s: heartbeat is %t, want %t", tt.name, got, tt.want)
		}
	}
}

// countingPipeline counts the requests that a pipeline lets through.
type countingPipeline struct {
	raft.AppendPipeline
	n int
}

func (s *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	s.n++
	return numberedFuture(s.n), nil
}

// numberedFuture is the future of the n-th request.
type numberedFuture int

func (numberedFuture) Error() error                          { return nil }
func (numberedFuture) Start() time.Time                      { return time.Time{} }
func (numberedFuture) Request() *raft.AppendEntriesRequest   { return nil }
func (numberedFuture) Response() *raft.AppendEntriesResponse { return nil }

// An unchanged empty request is suppressed for a while, and any other request is sent.
func TestPipelineSuppressesRepeatedRequests(t *testing.T) {
	const repeat = 500 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := new(countingPipeline)
		p := &pipeline{AppendPipeline: s, raft: &Raft{}, resendInterval: repeat}
		send := func(args raft.AppendEntriesRequest) {
			t.Helper()
			f, err := p.AppendEntries(&args, new(raft.AppendEntriesResponse))
			if f != numberedFuture(s.n) || err != nil {
				t.Fatalf("future %v, error %v; want that of the last request, %d", f, err, s.n)
			}
		}
		idle := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, LeaderCommitIndex: 9}
		steps := []struct {
			what string
			args raft.AppendEntriesRequest
			wait time.Duration
			sent bool
		}{
			{"the first", idle, 0, true},
			{"the same", idle, 75 * time.Millisecond, false},
			{"a new commit index", raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, LeaderCommitIndex: 10}, 0, true},
			{"entries", raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, LeaderCommitIndex: 10, Entries: entriesOfSizes(1)}, 0, true},
			{"entries again", raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, LeaderCommitIndex: 10, Entries: entriesOfSizes(1)}, 0, true},
			{"as before the entries", idle, 0, true},
			{"the same", idle, repeat - time.Millisecond, false},
			{"the same, long after", idle, time.Millisecond, true},
			{"another term", raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, LeaderCommitIndex: 10}, 0, true},
		}
		for i, step := range steps {
			time.Sleep(step.wait)
			before := s.n
			send(step.args)
			if got := s.n > before; got != step.sent {
				t.Errorf("step %d, %s: sent is %t, want %t", i, step.what, got, step.sent)
			}
		}
	})
}

// An idle pipeline sleeps, and resends its last request on the beat half a second later. It wakes
// as soon as the log has new entries. A pipeline that is waiting for a commit does not sleep.
func TestIdlePipelineSleeps(t *testing.T) {
	const every = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		r := &Raft{pacer: heartbeatPacer{interval: every, epoch: time.Now()}, pipelines: map[*pipeline]struct{}{}}
		port := &Port{raft: r}
		out := new(countingPipeline)
		p := &pipeline{AppendPipeline: out, raft: r, resendInterval: resendAfterBeats * every, wake: make(chan struct{}, 1)}
		r.pipelines[p] = struct{}{}
		took := func(prev, commit uint64) time.Duration {
			t.Helper()
			began := time.Now()
			args := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: prev, LeaderCommitIndex: commit}
			if _, err := p.AppendEntries(&args, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		time.Sleep(every / 4)
		for _, tt := range []struct {
			what         string
			prev, commit uint64
			wakeAfter    time.Duration // when to call Wake, or 0 for never
			want         time.Duration
			sent         bool
		}{
			{"an entry is not committed yet", 10, 9, 0, 0, true},
			{"the same", 10, 9, 0, 0, false},
			{"it is committed", 10, 10, 0, 0, true},
			{"nothing new", 10, 10, 0, resendAfterBeats*every - every/4, true},
			{"new entries", 10, 10, every / 2, every / 2, false},
		} {
			before := out.n
			if tt.wakeAfter > 0 {
				time.AfterFunc(tt.wakeAfter, port.Wake)
			}
			if got := took(tt.prev, tt.commit); got != tt.want {
				t.Errorf("%s: it took %s, want %s", tt.what, got, tt.want)
			}
			if got := out.n > before; got != tt.sent {
				t.Errorf("%s: sent is %t, want %t", tt.what, got, tt.sent)
			}
		}
	})
}
