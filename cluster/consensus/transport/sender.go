package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
)

const (
	// maxUnanswered is how many requests may be on their way to a follower.
	maxUnanswered = 2
	// maxAheadBytes bounds what is on its way when Raft's main loop sends: a socket has room for that.
	maxAheadBytes = 64 << 10
	// aheadTimeout is how long that loop waits for a socket that has no room all the same.
	aheadTimeout = 50 * time.Millisecond
	// maxHeldBytes is how much is held back at most: beyond it the cost of a request is in its bytes.
	maxHeldBytes = 256 << 10
)

// errOlderFollower is that a follower does not know appendMark.
var errOlderFollower = errors.New("the follower knows only the library's pipeline")

// sender is a pipeline to one follower whose requests are not those of Raft. It sends entries that the
// leader is still writing (Ongaro's thesis, §10.2.1), and may send those of several calls as one
// (thrifty.go). Each request is one that Raft could have made in this term.
//
// Raft learns of an answer only through Consumer (pipelineDecode in replication.go of v1.7.3), where it
// takes the last entry of the request for matched. So the futures there are the sender's own, one for
// each real answer, and none comes before Raft has itself asked to send its entries.
type sender struct {
	to      raft.ServerID
	c       net.Conn
	answers chan raft.AppendFuture
	window  chan struct{} // has an item for each unanswered request
	closed  chan struct{}
	close   sync.Once

	writing chanmutex.Mutex // requests leave in the order in which they are made
	buf     []byte
	telling chanmutex.Mutex // answers reach Raft in the order in which they came

	mu         sync.Mutex
	term       uint64      // 0 before Raft's first call
	end        entryID     // the last entry that was sent or is held
	askedFor   uint64      // the last one that Raft has asked to send
	commit     uint64      // the leader's commit index
	held       *request    // the next request; nil: none is due
	newest     *request    // held or sent
	unanswered []*request  // oldest first
	untold     []*request  // answered, but Raft does not know yet; oldest first
	pace                   // when requests go
	release    *time.Timer // sends what is held
}

// entryID names an entry.
type entryID struct{ index, term uint64 }

// request is one of a sender; it implements raft.AppendFuture.
type request struct {
	args   raft.AppendEntriesRequest
	bytes  int
	sent   time.Time
	done   chan struct{} // closed when answer and err are set
	answer raft.AppendEntriesResponse
	err    error
}

func (q *request) Start() time.Time                      { return q.sent }
func (q *request) Request() *raft.AppendEntriesRequest   { return &q.args }
func (q *request) Response() *raft.AppendEntriesResponse { return &q.answer }

func (q *request) Error() error {
	<-q.done
	return q.err
}

// last returns the index of the last entry that the request vouches for.
func (q *request) last() uint64 { return q.args.PrevLogEntry + uint64(len(q.args.Entries)) }

// newSender connects to a follower.
func (r *Raft) newSender(id raft.ServerID, target raft.ServerAddress) (*sender, error) {
	c, err := r.stream.Dial(target, rpcTimeout)
	if err != nil {
		return nil, err
	}
	if err := offerAppends(c); err != nil {
		c.Close()
		return nil, err
	}
	return r.startSender(id, c)
}

// startSender sends over a connection that the follower has agreed to.
func (r *Raft) startSender(id raft.ServerID, c net.Conn) (*sender, error) {
	s := &sender{
		to: id, c: c, answers: make(chan raft.AppendFuture), window: make(chan struct{}, maxUnanswered),
		closed: make(chan struct{}), writing: chanmutex.New(), telling: chanmutex.New(),
	}
	s.release = time.AfterFunc(time.Hour, s.releaseHeld)
	s.release.Stop()
	if !r.stream.port.spawn(s.receive) {
		c.Close()
		return nil, ErrClosed
	}
	return s, nil
}

// offerAppends exchanges appendMark.
func offerAppends(c net.Conn) error {
	mark := []byte{appendMark}
	_ = c.SetDeadline(time.Now().Add(rpcTimeout)) // one that is closed fails the write
	if _, err := c.Write(mark); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, mark); hungUp(err) || err == nil && mark[0] != appendMark {
		return errOlderFollower
	} else if err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// AppendEntries implements raft.AppendPipeline. The future is that of the newest request, and the answer
// is only there.
func (s *sender) AppendEntries(args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	s.mu.Lock()
	if s.term == 0 {
		s.term, s.end = args.Term, entryID{args.PrevLogEntry, args.PrevLogTerm}
	}
	if args.Term != s.term || args.PrevLogEntry > s.end.index {
		s.mu.Unlock()
		return nil, fmt.Errorf("entries behind %d in term %d do not continue the pipeline", args.PrevLogEntry, args.Term)
	}
	s.askedFor = max(s.askedFor, args.PrevLogEntry+uint64(len(args.Entries)))
	s.commit = max(s.commit, args.LeaderCommitIndex)
	unsent := args.Entries[min(s.end.index-args.PrevLogEntry, uint64(len(args.Entries))):]
	if len(unsent) > 0 || len(args.Entries) == 0 {
		s.hold(unsent)
	}
	newest := s.newest
	due := s.held != nil && (!s.deferred || s.held.bytes > maxHeldBytes || len(args.Entries) == 0)
	answered := len(s.untold) > 0
	s.mu.Unlock()
	if answered {
		s.tell()
	}
	if due {
		s.flush()
	}
	select {
	case <-s.closed:
		return nil, raft.ErrPipelineShutdown
	default:
		return newest, nil
	}
}

// hold adds entries that follow the end to the next request. Called with mu held.
func (s *sender) hold(logs []*raft.Log) {
	if s.held == nil {
		s.held = &request{done: make(chan struct{})}
		s.held.args = raft.AppendEntriesRequest{Term: s.term, PrevLogEntry: s.end.index, PrevLogTerm: s.end.term}
		s.newest = s.held
	}
	for _, l := range logs {
		s.held.args.Entries = append(s.held.args.Entries, new(*l)) // the original is a part of Raft's future
		s.end = entryID{l.Index, l.Term}
	}
	s.held.bytes += wireSize(logs)
}

// flush sends what is held, when the follower has answered enough.
func (s *sender) flush() {
	s.writing.Lock()
	defer s.writing.Unlock()
	select {
	case s.window <- struct{}{}:
		s.write(rpcTimeout)
	case <-s.closed:
	}
}

// sendAhead sends entries that the leader is about to write, if that takes no waiting. Else Raft asks
// for them when they are written. Large entries are sent in the background, and only if all earlier ones are
// committed: otherwise the leader's write of one covers the sending of another.
func (s *sender) sendAhead(logs []*raft.Log, commit uint64) {
	if !s.writing.TryLock() {
		return
	}
	s.mu.Lock()
	bytes := wireSize(logs)
	for _, q := range s.unanswered {
		bytes += q.bytes
	}
	if s.held != nil {
		bytes += s.held.bytes
	}
	goes := s.isNext(logs) && (bytes <= maxAheadBytes || s.end.index <= commit) && len(s.window) < maxUnanswered
	if goes {
		s.commit = max(s.commit, commit)
		s.hold(logs)
	}
	s.mu.Unlock()
	switch {
	case !goes:
		s.writing.Unlock()
	case bytes <= maxAheadBytes:
		s.writeAndUnlock(aheadTimeout)
	default:
		go s.writeAndUnlock(rpcTimeout) // Close ends it
	}
}

// writeAndUnlock is write for a caller that has seen a free place in the window. Only who is writing fills it.
func (s *sender) writeAndUnlock(within time.Duration) {
	defer s.writing.Unlock()
	s.window <- struct{}{}
	s.write(within)
}

// isNext reports whether the leader's new entries follow the end. Called with mu held.
func (s *sender) isNext(logs []*raft.Log) bool {
	return logs[0].Term == s.term && logs[0].Index == s.end.index+1
}

// write sends what is held. The caller is writing, and has taken a place in the window. If it fails,
// receive tells Raft.
func (s *sender) write(within time.Duration) {
	now := time.Now()
	s.mu.Lock()
	q := s.held
	if q == nil {
		s.mu.Unlock()
		<-s.window
		return
	}
	q.args.LeaderCommitIndex, q.sent = s.commit, now
	s.held, s.sentAt, s.unanswered = nil, now, append(s.unanswered, q)
	if len(s.unanswered) == 1 {
		_ = s.c.SetReadDeadline(now.Add(rpcTimeout))
	}
	s.mu.Unlock()
	s.buf = appendRequest(s.buf[:0], &q.args)
	_ = s.c.SetWriteDeadline(now.Add(within))
	if _, err := s.c.Write(s.buf); err != nil {
		s.c.Close() // half of it may be out
	}
	if cap(s.buf) > 2*maxAppendBytes {
		s.buf = nil
	}
}

// receive takes the follower's answers until one fails. It never waits for Raft to ask for an entry: the
// goroutine that would do so may itself be waiting for an answer, with a request that has no entries.
func (s *sender) receive() {
	defer s.Close()
	var b [answerSize]byte
	for {
		_, err := io.ReadFull(s.c, b[:])
		q := s.answered()
		if q == nil {
			return // Raft's next call fails
		}
		if q.err = err; err == nil {
			q.answer = decodeAnswer(&b)
		}
		close(q.done)
		s.mu.Lock()
		if !q.answer.Success {
			s.untold = nil // it does not wait behind them
		}
		s.untold = append(s.untold, q)
		s.mu.Unlock()
		if s.tell(); !q.answer.Success {
			return
		}
	}
}

// answered takes the oldest request out of those on their way; nil: there is none.
func (s *sender) answered() *request {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unanswered) == 0 {
		return nil
	}
	q := s.unanswered[0]
	s.unanswered = slices.Delete(s.unanswered, 0, 1)
	<-s.window
	var deadline time.Time
	if len(s.unanswered) > 0 {
		deadline = now.Add(rpcTimeout)
	}
	_ = s.c.SetReadDeadline(deadline)
	if len(q.args.Entries) > 0 {
		s.noteAnswer(now.Sub(q.sent))
	}
	return q
}

// tell hands Raft the answers that it may know.
func (s *sender) tell() {
	s.telling.Lock()
	defer s.telling.Unlock()
	for q := s.nextToTell(); q != nil; q = s.nextToTell() {
		select {
		case s.answers <- q:
		case <-s.closed:
			return
		}
	}
}

// nextToTell takes the oldest untold answer, unless it accepts entries that Raft has not asked to send.
func (s *sender) nextToTell() *request {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.untold) == 0 || s.untold[0].answer.Success && s.untold[0].last() > s.askedFor {
		return nil
	}
	q := s.untold[0]
	s.untold = slices.Delete(s.untold, 0, 1)
	return q
}

// Consumer implements raft.AppendPipeline.
func (s *sender) Consumer() <-chan raft.AppendFuture { return s.answers }

// Close implements raft.AppendPipeline. Requests without an answer never get one.
func (s *sender) Close() error {
	s.close.Do(func() {
		close(s.closed)
		s.release.Stop()
		s.c.Close()
	})
	return nil
}
