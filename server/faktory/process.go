package faktory

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// fetchTimeout is how long a FETCH waits for a job.
	fetchTimeout = 2 * time.Second
	// pollTimeSlice limits how long a poll waits for jobs if the same process also has FETCH
	// commands waiting on other queues. A process has only one poll at a time, so the polls take
	// turns.
	pollTimeSlice = 100 * time.Millisecond
	// defaultSilence is the default of Config.Silence. It exceeds the 60 seconds within which
	// Faktory expects a BEAT.
	defaultSilence = 75 * time.Second
	// releaseTimeout is how long a master tries to release an undelivered job.
	releaseTimeout = 30 * time.Second
)

// processKey identifies a worker process by the id that it has sent in HELLO (wid), and by the
// access token that it has authenticated with.
type processKey struct {
	wid   string
	token uint64
}

// workerProcess represents a Faktory worker process that is connected to this master. The cluster
// knows it as a worker whose id is the process id followed by "@" and this master's name. That
// worker's session survives a restart of this master.
//
// A process can send FETCH on several connections at once, but a worker may have only one poll in
// flight. pollLoop therefore merges the FETCH commands into polls.
type workerProcess struct {
	s          *Server
	key        processKey
	id, bootID string
	hello      helloMessage
	connCount  int // guarded by Server.mu

	latestCaller        atomic.Pointer[caller] // the caller of the newest connection
	sentBeat, sentFetch atomic.Bool            // whether the process has ever sent each command
	reusesConns         atomic.Bool            // whether the process sends several commands per connection

	mu      sync.Mutex
	waiting []*pendingFetch // oldest first
	// announcedState is the lifecycle state, such as stateQuiet, that the process has reported with
	// BEAT.
	announcedState int32
	polling        bool
	cancelPoll     context.CancelFunc // nil if no poll is in flight
	lastQueueSet   []string           // the queues that were polled last, sorted

	// The remaining fields belong to the pollLoop goroutine.
	pollSeq              uint64
	outcomeUnknown       bool // the latest poll has had no response
	queues               []string
	startIndex           uint64        // a log index that includes all earlier assignments; 0 if unknown
	unappliedAssignments []*assignment // assignments that this master's state may not show yet
	slots                uint32
}

// pendingFetch is a FETCH that is waiting for a job.
type pendingFetch struct {
	by       caller
	queues   []string // in the client's order of preference
	queueSet []string // a sorted copy of queues, for comparisons
	deadline time.Time
	result   chan fetchResult
}

// fetchResult is the result of a FETCH: a job, an error, or neither.
type fetchResult struct {
	*assignment
	err error
}

// assignment is a task that the leader has assigned to a process.
type assignment struct {
	*taskraftv1.Assignment
	worker, boot string
	index        uint64 // a log index that includes the assignment
}

// workerID returns the worker id of a process that is connected to a master.
func workerID(wid, master string) string { return wid + "@" + master }

// acquireProcess returns the process of a connection, creating it if necessary, and counts the
// connection. The caller must call releaseProcess when the connection closes.
func (s *Server) acquireProcess(c *conn) *workerProcess {
	k := processKey{c.hello.WID, c.caller.token()}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.processes[k]
	if p == nil {
		p = &workerProcess{s: s, key: k, id: workerID(k.wid, s.cfg.Name), bootID: k.wid, hello: c.hello, pollSeq: uint64(time.Now().UnixNano())}
		s.processes[k] = p
	}
	p.connCount++
	p.latestCaller.Store(new(c.caller))
	return p
}

func (s *Server) releaseProcess(p *workerProcess) {
	s.mu.Lock()
	p.connCount--
	last := p.connCount == 0
	s.mu.Unlock()
	s.removeIfIdle(p)
	if last {
		p.onDisconnect()
	}
}

// removeIfIdle removes a process from the server if it has no connection and is not polling.
func (s *Server) removeIfIdle(p *workerProcess) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connCount == 0 && !p.polling && s.processes[p.key] == p {
		delete(s.processes, p.key)
	}
}

// fetch waits for a job from one of the queues. It returns an empty result after fetchTimeout, or
// when ctx is done.
func (p *workerProcess) fetch(ctx context.Context, by caller, queues []string) fetchResult {
	f := &pendingFetch{by: by, queues: queues, queueSet: slices.Sorted(slices.Values(queues)), deadline: time.Now().Add(fetchTimeout), result: make(chan fetchResult, 1)}
	p.sentFetch.Store(true)
	p.mu.Lock()
	// As in Faktory, a process gets no more jobs once it has reported the state "quiet" or
	// "terminate".
	if p.announcedState != stateRunning {
		p.mu.Unlock()
		select {
		case <-time.After(fetchTimeout):
		case <-ctx.Done():
		}
		return fetchResult{}
	}
	if p.cancelPoll != nil && !slices.Equal(p.lastQueueSet, f.queueSet) {
		p.cancelPoll()
	}
	p.waiting = append(p.waiting, f)
	if !p.polling {
		p.polling = true
		p.s.wg.Go(p.pollLoop)
	}
	p.mu.Unlock()
	select {
	case a := <-f.result:
		return a
	case <-ctx.Done():
	}
	p.mu.Lock()
	i := slices.Index(p.waiting, f)
	if i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
		if len(p.waiting) == 0 && p.cancelPoll != nil {
			p.cancelPoll()
		}
	}
	p.mu.Unlock()
	if i >= 0 {
		return fetchResult{}
	}
	return <-f.result
}

// pollLoop polls for jobs until no FETCH is waiting and the outcome of the last poll is known.
func (p *workerProcess) pollLoop() {
	defer p.s.removeIfIdle(p)
	var by caller
	for {
		p.mu.Lock()
		p.expireFetches()
		if len(p.waiting) == 0 && !p.outcomeUnknown {
			p.polling = false
			p.mu.Unlock()
			return
		}
		ctx, cancel := context.WithTimeout(p.s.pollCtx, callTimeout)
		p.cancelPoll = cancel
		round := p.nextRound()
		if round.first != nil {
			by = round.first.by
		}
		p.mu.Unlock()
		got, err := p.runRound(ctx, by, round)
		cancel()
		if p.s.pollCtx.Err() != nil {
			// The server is shutting down, so give up on a lost response. After a restart, the
			// server reads the assigned jobs from the replicated state.
			p.outcomeUnknown = false
		}
		p.mu.Lock()
		p.cancelPoll = nil
		got = p.deliver(got)
		p.mu.Unlock()
		p.release(by, got)
		if apiErr, final := errors.AsType[*apiError](err); final && !p.outcomeUnknown && !apiErr.isStalePoll() && !apiErr.isRetryable() {
			p.failFetches(round, err)
		}
	}
}

// pollRound describes one round of polling, which serves all FETCHes that have the same set of
// queues.
type pollRound struct {
	// first is the oldest FETCH to poll for. It is nil if no FETCH is waiting, and the last poll is
	// only repeated because its response was lost.
	first   *pendingFetch
	maxJobs uint32
	wait    time.Duration
}

// nextRound chooses the waiting FETCH commands to poll for next, which all name the same queues. It
// prefers commands with other queues than were polled last, so that none of them starve. The caller
// must hold mu.
func (p *workerProcess) nextRound() pollRound {
	if len(p.waiting) == 0 {
		return pollRound{maxJobs: 1}
	}
	first := p.waiting[max(0, slices.IndexFunc(p.waiting, func(f *pendingFetch) bool { return !slices.Equal(f.queueSet, p.lastQueueSet) }))]
	p.lastQueueSet = first.queueSet
	r := pollRound{first: first, wait: max(time.Until(first.deadline), 0)}
	for _, f := range p.waiting {
		if slices.Equal(f.queueSet, r.first.queueSet) {
			r.maxJobs++
		} else {
			r.wait = min(r.wait, pollTimeSlice)
		}
	}
	return r
}

// expireFetches sends an empty result to each FETCH whose deadline has passed. The caller must hold
// mu.
func (p *workerProcess) expireFetches() {
	now := time.Now()
	p.waiting = slices.DeleteFunc(p.waiting, func(f *pendingFetch) bool {
		expired := !now.Before(f.deadline)
		if expired {
			f.result <- fetchResult{}
		}
		return expired
	})
}

// deliver passes each job to the oldest FETCH that is waiting on its queue, and returns the jobs
// that are left over. The caller must hold mu.
func (p *workerProcess) deliver(got []*assignment) (undelivered []*assignment) {
	for _, a := range got {
		i := slices.IndexFunc(p.waiting, func(f *pendingFetch) bool { return slices.Contains(f.queueSet, a.GetQueue()) })
		if i < 0 {
			undelivered = append(undelivered, a)
			continue
		}
		p.waiting[i].result <- fetchResult{assignment: a}
		p.waiting = slices.Delete(p.waiting, i, i+1)
	}
	return undelivered
}

// failFetches is called when the API has rejected the poll for r. It sends err to each waiting
// FETCH that names the same queues. It pauses first, because the clients may retry immediately.
func (p *workerProcess) failFetches(r pollRound, err error) {
	select {
	case <-time.After(fetchTimeout / 2):
	case <-p.s.pollCtx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = slices.DeleteFunc(p.waiting, func(f *pendingFetch) bool {
		same := r.first != nil && slices.Equal(f.queueSet, r.first.queueSet)
		if same {
			f.result <- fetchResult{err: err}
		}
		return same
	})
}
