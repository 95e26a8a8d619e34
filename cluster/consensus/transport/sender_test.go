package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// fakeFollower responds to a sender, in virtual time.
type fakeFollower struct {
	*sender
	far     net.Conn
	latency atomic.Int64 // the time to respond, in nanoseconds
	term    atomic.Uint64

	mu       sync.Mutex
	requests []*raft.AppendEntriesRequest
	matched  uint64 // the last matched index that Raft has been told
	failures []raft.AppendFuture
}

func (f *fakeFollower) serve(t *testing.T) {
	requests := make(chan *raft.AppendEntriesRequest, 100) // stands in for a socket's buffer
	go func() {
		defer close(requests)
		for in := bufio.NewReader(f.far); ; {
			args, err := readRequest(in)
			if err != nil {
				return
			}
			f.mu.Lock()
			f.requests = append(f.requests, args)
			f.mu.Unlock()
			requests <- args
		}
	}()
	end := uint64(1)
	for args := range requests {
		if args.PrevLogEntry != end {
			t.Errorf("%s has entry %d and gets what follows %d", f.to, end, args.PrevLogEntry)
		}
		end += uint64(len(args.Entries))
		if !sleepUnless(time.Duration(f.latency.Load()), f.closed) {
			return
		}
		term := max(f.term.Load(), args.Term)
		_, _ = f.far.Write(appendResponse(nil, &raft.AppendEntriesResponse{Term: term, Success: term == args.Term}))
	}
}

func sleepUnless(d time.Duration, end <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-end:
		return false
	}
}

// received returns how many requests with entries have arrived, and the index of the last entry.
func (f *fakeFollower) received() (requests int, last uint64) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, args := range f.requests {
		if n := len(args.Entries); n > 0 {
			requests, last = requests+1, args.Entries[n-1].Index
		}
	}
	return requests, last
}

// fakeLeader drives senders as Raft does.
type fakeLeader struct {
	t         *testing.T
	tr        *Raft
	followers []*fakeFollower
	members   raft.Configuration
	last      uint64
	answered  chan struct{}
}

const fakeTerm = 2

// newFakeLeader returns a leader with one follower for each latency. The followers start with entry
// 1.
func newFakeLeader(t *testing.T, latencies ...time.Duration) *fakeLeader {
	port, err := New(testConfig())
	if err != nil {
		t.Fatal(err)
	}
	l := &fakeLeader{t: t, tr: &Raft{stream: newStreamLayer(port), pipelines: map[*pipeline]struct{}{}}, last: 1, answered: make(chan struct{}, 1)}
	l.members.Servers = []raft.Server{{ID: "leader"}}
	for i, d := range latencies {
		near, far := net.Pipe()
		f := &fakeFollower{far: far}
		if f.sender, err = l.tr.startSender(raft.ServerID(fmt.Sprint("f", i)), near); err != nil {
			t.Fatal(err)
		}
		f.latency.Store(int64(d))
		t.Cleanup(func() { f.Close() })
		go f.serve(t)
		go l.consume(f)
		l.tr.pipelines[&pipeline{AppendPipeline: f.sender}] = struct{}{}
		l.followers = append(l.followers, f)
		l.members.Servers = append(l.members.Servers, raft.Server{ID: f.to})
	}
	l.appendEntries(nil)
	time.Sleep(time.Second)
	return l
}

func (l *fakeLeader) consume(f *fakeFollower) {
	for {
		select {
		case q := <-f.Consumer():
			f.mu.Lock()
			if logs := q.Request().Entries; !q.Response().Success {
				f.failures = append(f.failures, q)
			} else if len(logs) > 0 {
				f.matched = logs[len(logs)-1].Index
			}
			f.mu.Unlock()
			select {
			case l.answered <- struct{}{}:
			default:
			}
		case <-f.closed:
			return
		}
	}
}

func (l *fakeLeader) CommitIndex() uint64 {
	var matched []uint64
	for i, f := range l.followers {
		f.mu.Lock()
		if l.members.Servers[i+1].Suffrage == raft.Voter {
			matched = append(matched, f.matched)
		}
		f.mu.Unlock()
	}
	slices.Sort(matched)
	return matched[len(matched)/2]
}

func (l *fakeLeader) GetConfiguration() raft.ConfigurationFuture { return l }
func (l *fakeLeader) Configuration() raft.Configuration          { return l.members }
func (*fakeLeader) Error() error                                 { return nil }
func (*fakeLeader) Index() uint64                                { return 0 }

// beginWrite creates a new entry and calls SendAhead, as the leader does before it writes the
// entry.
func (l *fakeLeader) beginWrite(size int) []*raft.Log {
	logs := []*raft.Log{{Index: l.last + 1, Term: fakeTerm, Data: make([]byte, size)}}
	l.tr.SendAhead(l, logs)
	return logs
}

// appendEntries calls AppendEntries on every sender, as Raft does after it has written the entries.
func (l *fakeLeader) appendEntries(logs []*raft.Log) {
	for _, f := range l.followers {
		args := &raft.AppendEntriesRequest{Term: fakeTerm, PrevLogEntry: l.last, PrevLogTerm: fakeTerm, Entries: logs}
		if _, err := f.AppendEntries(args, nil); err != nil {
			l.t.Errorf("append for %s: %v", f.to, err)
		}
	}
	l.last += uint64(len(logs))
}

// commit commits n small entries in sequence, and returns the longest time that one took.
func (l *fakeLeader) commit(n int) (longest time.Duration) {
	for range n {
		began := time.Now()
		for l.appendEntries(l.beginWrite(100)); l.CommitIndex() < l.last; {
			<-l.answered
		}
		longest = max(longest, time.Since(began))
	}
	return longest
}

// An entry is sent only once, and before it is written if it is small. Raft receives the response
// only after it has asked to send the entry. Otherwise it would look for the next request's
// previous entry in a log that lacks it.
func TestSendAhead(t *testing.T) {
	for size, ahead := range map[int]bool{100: true, maxSendAheadBytes - entryHeaderBytes: true, maxSendAheadBytes: false} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t, time.Millisecond)
			logs := l.beginWrite(size)
			time.Sleep(time.Second)
			if n, _ := l.followers[0].received(); (n == 1) != ahead || l.CommitIndex() != 0 {
				t.Errorf("%d bytes, not written yet: %d requests, commit index %d", size, n, l.CommitIndex())
			}
			l.appendEntries(logs)
			time.Sleep(time.Second)
			if n, _ := l.followers[0].received(); n != 1 || l.CommitIndex() != 2 {
				t.Errorf("%d bytes, written: %d requests, commit index %d; want 1 and 2", size, n, l.CommitIndex())
			}
		})
	}
}

func TestLoneLargeEntryIsSentInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t, time.Millisecond)
		l.commit(1)
		f := l.followers[0]
		synctest.Wait()
		f.c = slowWrites{f.c}
		began := time.Now()
		logs := l.beginWrite(4 * maxSendAheadBytes)
		if d := time.Since(began); d != 0 {
			t.Errorf("the main loop waited for %v", d)
		}
		time.Sleep(time.Second)
		if _, last := f.received(); last != 3 || l.CommitIndex() != 2 {
			t.Errorf("not written yet: the follower has entry %d, commit index %d; want 3 and 2", last, l.CommitIndex())
		}
		l.appendEntries(logs)
		if n, _ := f.received(); n != 2 || l.CommitIndex() != 3 {
			t.Errorf("written: %d requests, commit index %d; want 2 and 3", n, l.CommitIndex())
		}
	})
}

type slowWrites struct{ net.Conn }

func (c slowWrites) Write(b []byte) (int, error) {
	time.Sleep(2 * sendAheadTimeout)
	return c.Conn.Write(b)
}

// Raft's main loop never waits for a follower. An entry of another term, or one that would leave a
// gap, is not sent ahead.
func TestNotSentAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t, time.Second/2)
		f, began := l.followers[0], time.Now()
		l.tr.SendAhead(l, []*raft.Log{{Index: 2, Term: fakeTerm + 1}})
		l.tr.SendAhead(l, []*raft.Log{{Index: 3, Term: fakeTerm}})
		if n, _ := f.received(); n != 0 {
			t.Errorf("%d requests that do not continue the pipeline", n)
		}
		for range maxInFlight {
			l.appendEntries(l.beginWrite(1))
		}
		logs := l.beginWrite(1)
		if n, _ := f.received(); n != maxInFlight || time.Since(began) > 0 {
			t.Errorf("%d requests after %s, want %d at once", n, time.Since(began), maxInFlight)
		}
		l.appendEntries(logs)
		if _, last := f.received(); last != l.last {
			t.Errorf("the follower has entry %d of %d", last, l.last)
		}
	})
}

// After any failure, Raft receives the failed future, and its next call reports that the pipeline
// is shut down.
func TestSenderFails(t *testing.T) {
	for name, tt := range map[string]struct {
		fault func(*fakeFollower)
		term  uint64
	}{
		"a later term":        {func(f *fakeFollower) { f.term.Store(7) }, 7},
		"no answer":           {func(f *fakeFollower) { f.latency.Store(int64(time.Hour)) }, 0},
		"the connection ends": {func(f *fakeFollower) { time.AfterFunc(time.Microsecond, func() { f.far.Close() }) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t, time.Millisecond)
				f := l.followers[0]
				tt.fault(f)
				l.appendEntries(l.beginWrite(1))
				time.Sleep(rpcTimeout)
				synctest.Wait()
				if len(f.failures) != 1 || f.matched != 0 || f.failures[0].Response().Term != tt.term || (f.failures[0].Error() == nil) != (tt.term != 0) {
					t.Errorf("failures %+v, matched %d", f.failures, f.matched)
				}
				_, err := f.AppendEntries(&raft.AppendEntriesRequest{Term: fakeTerm, PrevLogEntry: l.last}, nil)
				if !errors.Is(err, raft.ErrPipelineShutdown) {
					t.Errorf("the next call: %v", err)
				}
			})
		})
	}
}

// A follower of an older version passes every raft connection to the library, so the leader falls
// back to the library's pipeline.
func TestOlderFollower(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	older := raft.NewNetworkTransport(olderStream{ln}, 1, time.Second, io.Discard)
	defer older.Close()
	tr, err := listen(t, "n1/a", testConfig()).Raft(nil)
	if err != nil {
		t.Fatal(err)
	}
	p, err := tr.AppendEntriesPipeline("n2/b", raft.ServerAddress(ln.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	logs := entriesOfSizes(3)
	if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, Entries: logs}, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	rpc := <-older.Consumer()
	rpc.Respond(&raft.AppendEntriesResponse{Success: len(rpc.Command.(*raft.AppendEntriesRequest).Entries) == 1}, nil)
	if f := <-p.Consumer(); f.Error() != nil || !f.Response().Success {
		t.Errorf("answer %+v, error %v", f.Response(), f.Error())
	}
}

// olderStream is a stream layer that accepts every hello.
type olderStream struct{ net.Listener }

func (olderStream) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

func (s olderStream) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err == nil {
		_, err = readHello(c)
	}
	if err == nil {
		err = helloReply{cluster: testClusterID, server: "n2/b", boot: "old"}.write(c)
	}
	return c, err
}

// While the main loop waits for a slow disk, Raft keeps resending its commit index. It does so from
// the only goroutine that can ask for the entry that was sent ahead, so those calls must not block.
func TestLeaderWritesSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t, time.Millisecond)
		logs := l.beginWrite(1)
		for range 5 * maxInFlight {
			time.Sleep(time.Second / 2)
			l.appendEntries(nil)
		}
		if l.CommitIndex() != 0 {
			t.Errorf("commit index %d before the entry is written", l.CommitIndex())
		}
		l.appendEntries(logs)
		synctest.Wait()
		if l.CommitIndex() != 2 {
			t.Errorf("commit index %d, want 2", l.CommitIndex())
		}
		l.commit(3)
	})
}
