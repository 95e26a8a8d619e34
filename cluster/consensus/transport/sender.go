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
	// maxInFlight is how many requests to a follower may be awaiting a response.
	maxInFlight = 2
	// maxSendAheadBytes is the most data that may be in flight to a follower when Raft's main loop
	// writes a request to the socket itself. That much fits into the socket's buffer, so the write
	// does not normally block.
	maxSendAheadBytes = 64 << 10
	// sendAheadTimeout bounds how long Raft's main loop blocks when it writes a request to a
	// follower's socket, and the socket's buffer is unexpectedly full.
	sendAheadTimeout = 50 * time.Millisecond
	// maxBatchBytes is the size at which a deferred batch is sent. Beyond it, the cost of a request
	// is dominated by its bytes.
	maxBatchBytes = 256 << 10
)

// errOlderFollower means that a follower does not support the custom append format.
var errOlderFollower = errors.New("the follower knows only the library's pipeline")

// sender is a raft.AppendPipeline to one follower that builds its own requests instead of
// forwarding Raft's. That lets it send entries while the leader is still writing them to its own
// log (Ongaro's thesis, §10.2.1), and combine the entries of several calls into one request (see
// thrifty.go). Each request is one that Raft could have made in this term.
//
// Raft learns of responses only through the futures on the Consumer channel (pipelineDecode in
// replication.go of v1.7.3). For each future, Raft concludes that the follower has all entries of
// the future's request. The sender therefore delivers its own futures, one for each actual
// response. It holds each future back until Raft has itself asked to send the entries of that
// request.
type sender struct {
	to        raft.ServerID
	c         net.Conn
	responses chan raft.AppendFuture
	window    chan struct{} // a semaphore with one item for each request in flight
	closed    chan struct{}
	closeOnce sync.Once

	writeMu   chanmutex.Mutex // ensures that requests are written in the order in which they are built
	buf       []byte
	deliverMu chanmutex.Mutex // ensures that responses reach Raft in the order in which they arrived

	mu sync.Mutex
	// term is the leader's term. It is 0 until Raft first calls AppendEntries.
	term uint64
	// end is the last entry that has been sent, or has been added to the next request.
	end            entryID
	requestedIndex uint64           // the last entry that Raft has asked to send
	commit         uint64           // the leader's commit index
	batch          *pendingAppend   // the next request to send, or nil
	newest         *pendingAppend   // the most recent request, whether or not it was sent
	inFlight       []*pendingAppend // sent requests that await a response, oldest first
	undelivered    []*pendingAppend // requests whose responses Raft has not received yet, oldest first
	sendPacing                      // decides when requests are sent
	flushTimer     *time.Timer      // sends a deferred batch
}

// entryID identifies a log entry.
type entryID struct{ index, term uint64 }

// pendingAppend is one request of a sender. It implements raft.AppendFuture.
type pendingAppend struct {
	args     raft.AppendEntriesRequest
	bytes    int
	sent     time.Time
	done     chan struct{} // closed when response and err are set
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

// lastIndex returns the index of the request's last entry, or of its previous entry if it has none.
func (q *pendingAppend) lastIndex() uint64 { return q.args.PrevLogEntry + uint64(len(q.args.Entries)) }

// newSender connects to a follower, and starts a sender for it. It returns errOlderFollower if the
// follower does not support Taskraft's own encoding of AppendEntries requests (see appendMagic).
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

// startSender starts a sender on a connection on which the follower has already accepted Taskraft's
// own encoding of AppendEntries requests (see appendMagic).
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

// negotiateAppendFormat sends appendMagic, and waits for the follower to echo it.
func negotiateAppendFormat(c net.Conn) error {
	mark := []byte{appendMagic}
	_ = c.SetDeadline(time.Now().Add(rpcTimeout)) // if the connection is closed, the write fails
	if _, err := c.Write(mark); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, mark); isHangup(err) || (err == nil && mark[0] != appendMagic) {
		return errOlderFollower
	} else if err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// AppendEntries implements raft.AppendPipeline. It returns the future of the most recent request.
// The response is available only from that future, and is not written to the second argument.
func (s *sender) AppendEntries(args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	s.mu.Lock()
	if s.term == 0 {
		s.term, s.end = args.Term, entryID{args.PrevLogEntry, args.PrevLogTerm}
	}
	if args.Term != s.term || args.PrevLogEntry > s.end.index {
		s.mu.Unlock()
		return nil, fmt.Errorf("entries after %d in term %d do not continue the pipeline", args.PrevLogEntry, args.Term)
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

// addToBatch adds entries to the next request. They must directly follow the last entry that was
// sent or added. The caller holds mu.
func (s *sender) addToBatch(logs []*raft.Log) {
	if s.batch == nil {
		s.batch = &pendingAppend{done: make(chan struct{})}
		s.batch.args = raft.AppendEntriesRequest{Term: s.term, PrevLogEntry: s.end.index, PrevLogTerm: s.end.term}
		s.newest = s.batch
	}
	for _, l := range logs {
		// copy the entry, because the original is part of Raft's future
		s.batch.args.Entries = append(s.batch.args.Entries, new(*l))
		s.end = entryID{l.Index, l.Term}
	}
	s.batch.bytes += wireSize(logs)
}

// flush sends the batch, once fewer than maxInFlight requests are in flight.
func (s *sender) flush() {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	select {
	case s.window <- struct{}{}:
		s.write(rpcTimeout)
	case <-s.closed:
	}
}

// sendAhead sends entries to the follower before the leader has written them to its own log. If
// that would block, it does nothing, and Raft sends the entries after it has written them.
//
// Large entries are sent from another goroutine, and only if all earlier entries are committed.
// Otherwise sending ahead gains nothing, because the leader's write of one entry already overlaps
// with the sending of another.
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
	canSend := s.continuesSentEntries(logs) && (bytes <= maxSendAheadBytes || s.end.index <= commit) && len(s.window) < maxInFlight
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
		go s.writeAndUnlock(rpcTimeout) // Close aborts the write
	}
}

// writeAndUnlock acquires the semaphore s.window, sends the next request, and releases writeMu. The
// caller holds writeMu, and must have checked that the semaphore is available. It stays available,
// because only the holder of writeMu acquires it.
func (s *sender) writeAndUnlock(timeout time.Duration) {
	defer s.writeMu.Unlock()
	s.window <- struct{}{}
	s.write(timeout)
}

// continuesSentEntries reports whether logs are of the sender's term, and directly follow the last
// entry that was sent or added to the next request. The caller holds mu.
func (s *sender) continuesSentEntries(logs []*raft.Log) bool {
	return logs[0].Term == s.term && logs[0].Index == s.end.index+1
}

// write sends the next request, s.batch. The caller holds writeMu, and has acquired the semaphore
// s.window for the request. If the write fails, write closes the connection, and readResponses
// reports the failure to Raft.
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
	s.batch = nil
	s.sentAt = now
	s.inFlight = append(s.inFlight, q)
	if len(s.inFlight) == 1 {
		_ = s.c.SetReadDeadline(now.Add(rpcTimeout))
	}
	s.mu.Unlock()
	s.buf = appendRequest(s.buf[:0], &q.args)
	_ = s.c.SetWriteDeadline(now.Add(timeout))
	if _, err := s.c.Write(s.buf); err != nil {
		s.c.Close() // a partial request may have been written
	}
	if cap(s.buf) > 2*maxAppendBytes {
		s.buf = nil
	}
}

// readResponses reads the follower's responses until a request fails. If Raft has not yet asked to
// send the entries that a response acknowledges, readResponses queues the response and keeps
// reading. Waiting for Raft could deadlock, because Raft's replication goroutine may itself be
// waiting for a response, in order to send a request without entries.
func (s *sender) readResponses() {
	defer s.Close()
	var b [responseBytes]byte
	for {
		_, err := io.ReadFull(s.c, b[:])
		q := s.popInFlight()
		if q == nil {
			return // Raft's next call fails, because the sender is closed
		}
		q.err = err
		if err == nil {
			q.response = decodeResponse(&b)
		}
		close(q.done)
		s.mu.Lock()
		if !q.response.Success {
			s.undelivered = nil // a failure does not wait behind undelivered successes
		}
		s.undelivered = append(s.undelivered, q)
		s.mu.Unlock()
		s.deliverResponses()
		if !q.response.Success {
			return
		}
	}
}

// popInFlight removes and returns the oldest request in flight, or nil if there is none. It frees
// the request's slot in the window, and records its latency.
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

// deliverResponses passes all deliverable responses to Raft.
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

// nextDeliverable removes and returns the oldest undelivered request. It returns nil if there is
// none, or if its response acknowledges entries that Raft has not asked to send yet.
func (s *sender) nextDeliverable() *pendingAppend {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.undelivered) == 0 || (s.undelivered[0].response.Success && s.undelivered[0].lastIndex() > s.requestedIndex) {
		return nil
	}
	q := s.undelivered[0]
	s.undelivered = slices.Delete(s.undelivered, 0, 1)
	return q
}

// Consumer implements raft.AppendPipeline.
func (s *sender) Consumer() <-chan raft.AppendFuture { return s.responses }

// Close implements raft.AppendPipeline. Requests that have no response yet never get one.
func (s *sender) Close() error {
	s.closeOnce.Do(func() {
		close(s.closed)
		s.flushTimer.Stop()
		s.c.Close()
	})
	return nil
}
