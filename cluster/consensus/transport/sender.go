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
	// maxInFlight is how many requests may be on their way to a follower.
	maxInFlight = 2
	// maxSendAheadBytes bounds what is on its way when Raft's main loop sends: a socket has room for that.
	maxSendAheadBytes = 64 << 10
	// sendAheadTimeout is how long that loop waits for a socket that has no room all the same.
	sendAheadTimeout = 50 * time.Millisecond
	// maxBatchBytes is how much is held back at most: beyond it the cost of a request is in its bytes.
	maxBatchBytes = 256 << 10
)

// errOlderFollower is that a follower does not know appendMagic.
var errOlderFollower = errors.New("the follower knows only the library's pipeline")

// sender is a pipeline to one follower whose requests are not those of Raft. It sends entries that the
// leader is still writing (Ongaro's thesis, §10.2.1), and may send those of several calls as one
// (thrifty.go). Each request is one that Raft could have made in this term.
//
// Raft learns of an answer only through Consumer (pipelineDecode in replication.go of v1.7.3), where it
// takes the last entry of the request for matched. So the futures there are the sender's own, one for
// each real answer, and none comes before Raft has itself asked to send its entries.
type sender struct {
	to        raft.ServerID
	c         net.Conn
	responses chan raft.AppendFuture
	window    chan struct{} // has an item for each unanswered request
	closed    chan struct{}
	closeOnce sync.Once

	writeMu   chanmutex.Mutex // requests leave in the order in which they are made
	buf       []byte
	deliverMu chanmutex.Mutex // answers reach Raft in the order in which they came

	mu             sync.Mutex
	term           uint64           // 0 before Raft's first call
	end            entryID          // the last entry that was sent or is held
	requestedIndex uint64           // the last one that Raft has asked to send
	commit         uint64           // the leader's commit index
	batch          *pendingAppend   // the next request; nil: none is due
	newest         *pendingAppend   // held or sent
	inFlight       []*pendingAppend // oldest first
	undelivered    []*pendingAppend // answered, but Raft does not know yet; oldest first
	sendPacing                      // when requests go
	flushTimer     *time.Timer      // sends what is held
}

// entryID names an entry.
type entryID struct{ index, term uint64 }

// pendingAppend is one of a sender; it implements raft.AppendFuture.
type pendingAppend struct {
	args     raft.AppendEntriesRequest
	bytes    int
	sent     time.Time
	done     chan struct{} // closed when answer and err are set
	response raft.AppendEntriesResponse
	err      error
}

func (q *pendingAppend) Start() time.Time                      { return q.sent }
func (q *pendingAppend) Request() *raft.AppendEntriesRequest   { return &q.args }
func (q *pendingAppend) Response() *raft.AppendEntriesResponse { return &q.response }

func (q *pendingAppend) Error() error {
	<-q.done
	return q.err
}

// lastIndex returns the index of the last entry that the request vouches for.
func (q *pendingAppend) lastIndex() uint64 { return q.args.PrevLogEntry + uint64(len(q.args.Entries)) }

// newSender connects to a follower.
func (r *Raft) newSender(id raft.ServerID, target raft.ServerAddress) (*sender, error) {
	c, err := r.stream.Dial(target, rpcTimeout)
	if err != nil {
		return nil, err
	}
	if err := negotiateAppendFormat(c); err != nil {
		c.Close()
		return nil, err
	}
	return r.startSender(id, c)
}

// startSender sends over a connection that the follower has agreed to.
func (r *Raft) startSender(id raft.ServerID, c net.Conn) (*sender, error) {
	s := &sender{
		to: id, c: c, responses: make(chan raft.AppendFuture), window: make(chan struct{}, maxInFlight),
		closed: make(chan struct{}), writeMu: chanmutex.New(), deliverMu: chanmutex.New(),
	}
	s.flushTimer = time.AfterFunc(time.Hour, s.flushDeferred)
	s.flushTimer.Stop()
	if !r.stream.port.spawn(s.readResponses) {
		c.Close()
		return nil, ErrClosed
	}
	return s, nil
}

// negotiateAppendFormat exchanges appendMagic.
func negotiateAppendFormat(c net.Conn) error {
	mark := []byte{appendMagic}
	_ = c.SetDeadline(time.Now().Add(rpcTimeout)) // one that is closed fails the write
	if _, err := c.Write(mark); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, mark); isHangup(err) || err == nil && mark[0] != appendMagic {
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
	s.requestedIndex = max(s.requestedIndex, args.PrevLogEntry+uint64(len(args.Entries)))
	s.commit = max(s.commit, args.LeaderCommitIndex)
	unsent := args.Entries[min(s.end.index-args.PrevLogEntry, uint64(len(args.Entries))):]
	if len(unsent) > 0 || len(args.Entries) == 0 {
		s.addToBatch(unsent)
	}
	newest := s.newest
	due := s.batch != nil && (!s.deferred || s.batch.bytes > maxBatchBytes || len(args.Entries) == 0)
	answered := len(s.undelivered) > 0
	s.mu.Unlock()
	if answered {
		s.deliverResponses()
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

// addToBatch adds entries that follow the end to the next request. Called with mu held.
func (s *sender) addToBatch(logs []*raft.Log) {
	if s.batch == nil {
		s.batch = &pendingAppend{done: make(chan struct{})}
		s.batch.args = raft.AppendEntriesRequest{Term: s.term, PrevLogEntry: s.end.index, PrevLogTerm: s.end.term}
		s.newest = s.batch
	}
	for _, l := range logs {
		s.batch.args.Entries = append(s.batch.args.Entries, new(*l)) // the original is a part of Raft's future
		s.end = entryID{l.Index, l.Term}
	}
	s.batch.bytes += wireSize(logs)
}

// flush sends what is held, when the follower has answered enough.
func (s *sender) flush() {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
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
	if !s.writeMu.TryLock() {
		return
	}
	s.mu.Lock()
	bytes := wireSize(logs)
	for _, q := range s.inFlight {
		bytes += q.bytes
	}
	if s.batch != nil {
		bytes += s.batch.bytes
	}
	canSend := s.followsEnd(logs) && (bytes <= maxSendAheadBytes || s.end.index <= commit) && len(s.window) < maxInFlight
	if canSend {
		s.commit = max(s.commit, commit)
		s.addToBatch(logs)
	}
	s.mu.Unlock()
	switch {
	case !canSend:
		s.writeMu.Unlock()
	case bytes <= maxSendAheadBytes:
		s.writeAndUnlock(sendAheadTimeout)
	default:
		go s.writeAndUnlock(rpcTimeout) // Close ends it
	}
}

// writeAndUnlock is write for a caller that has seen a free place in the window. Only who is writing fills it.
func (s *sender) writeAndUnlock(timeout time.Duration) {
	defer s.writeMu.Unlock()
	s.window <- struct{}{}
	s.write(timeout)
}

// followsEnd reports whether the leader's new entries follow the end. Called with mu held.
func (s *sender) followsEnd(logs []*raft.Log) bool {
	return logs[0].Term == s.term && logs[0].Index == s.end.index+1
}

// write sends what is held. The caller is writing, and has taken a place in the window. If it fails,
// receive tells Raft.
func (s *sender) write(timeout time.Duration) {
	now := time.Now()
	s.mu.Lock()
	q := s.batch
	if q == nil {
		s.mu.Unlock()
		<-s.window
		return
	}
	q.args.LeaderCommitIndex, q.sent = s.commit, now
	s.batch, s.sentAt, s.inFlight = nil, now, append(s.inFlight, q)
	if len(s.inFlight) == 1 {
		_ = s.c.SetReadDeadline(now.Add(rpcTimeout))
	}
	s.mu.Unlock()
	s.buf = appendRequest(s.buf[:0], &q.args)
	_ = s.c.SetWriteDeadline(now.Add(timeout))
	if _, err := s.c.Write(s.buf); err != nil {
		s.c.Close() // half of it may be out
	}
	if cap(s.buf) > 2*maxAppendBytes {
		s.buf = nil
	}
}

// readResponses takes the follower's answers until one fails. It never waits for Raft to ask for an entry: the
// goroutine that would do so may itself be waiting for an answer, with a request that has no entries.
func (s *sender) readResponses() {
	defer s.Close()
	var b [responseBytes]byte
	for {
		_, err := io.ReadFull(s.c, b[:])
		q := s.popInFlight()
		if q == nil {
			return // Raft's next call fails
		}
		if q.err = err; err == nil {
			q.response = decodeResponse(&b)
		}
		close(q.done)
		s.mu.Lock()
		if !q.response.Success {
			s.undelivered = nil // it does not wait behind them
		}
		s.undelivered = append(s.undelivered, q)
		s.mu.Unlock()
		if s.deliverResponses(); !q.response.Success {
			return
		}
	}
}

// popInFlight takes the oldest request out of those on their way; nil: there is none.
func (s *sender) popInFlight() *pendingAppend {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.inFlight) == 0 {
		return nil
	}
	q := s.inFlight[0]
	s.inFlight = slices.Delete(s.inFlight, 0, 1)
	<-s.window
	var deadline time.Time
	if len(s.inFlight) > 0 {
		deadline = now.Add(rpcTimeout)
	}
	_ = s.c.SetReadDeadline(deadline)
	if len(q.args.Entries) > 0 {
		s.recordLatency(now.Sub(q.sent))
	}
	return q
}

// deliverResponses hands Raft the answers that it may know.
func (s *sender) deliverResponses() {
	s.deliverMu.Lock()
	defer s.deliverMu.Unlock()
	for q := s.nextDeliverable(); q != nil; q = s.nextDeliverable() {
		select {
		case s.responses <- q:
		case <-s.closed:
			return
		}
	}
}

// nextDeliverable takes the oldest untold answer, unless it accepts entries that Raft has not asked to send.
func (s *sender) nextDeliverable() *pendingAppend {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.undelivered) == 0 || s.undelivered[0].response.Success && s.undelivered[0].lastIndex() > s.requestedIndex {
		return nil
	}
	q := s.undelivered[0]
	s.undelivered = slices.Delete(s.undelivered, 0, 1)
	return q
}

// Consumer implements raft.AppendPipeline.
func (s *sender) Consumer() <-chan raft.AppendFuture { return s.responses }

// Close implements raft.AppendPipeline. Requests without an answer never get one.
func (s *sender) Close() error {
	s.closeOnce.Do(func() {
		close(s.closed)
		s.flushTimer.Stop()
		s.c.Close()
	})
	return nil
}
