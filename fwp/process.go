package fwp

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
	// roundTimeSlice is how long it keeps others waiting who want jobs of other queues.
	roundTimeSlice = 100 * time.Millisecond
	// defaultSilence is longer than the 60 seconds in which Faktory expects a BEAT.
	defaultSilence = 75 * time.Second
	// releaseTimeout is how long a master tries to give a job back that nobody took.
	releaseTimeout = 30 * time.Second
)

// processKey names a process by its wid and the number of its token.
type processKey struct {
	wid   string
	token uint64
}

// workerProcess is a client's process, as far as it is connected to this master: a worker WID@MASTER, which
// goes on when that master starts again. Its connections fetch at the same time, and a worker has one
// poll: so theirs are made together.
type workerProcess struct {
	s         *Server
	key       processKey
	id, boot  string
	hello     helloMessage
	connCount int // how many there are; guarded by Server.mu

	latestCaller        atomic.Pointer[caller] // of its newest connection
	sentBeat, sentFetch atomic.Bool            // it has sent such a command
	reusesConns         atomic.Bool            // it does not connect for each command

	mu             sync.Mutex
	waiting        []*pendingFetch // the oldest first
	announcedState int32           // the state that it has announced
	polling        bool
	cancelPoll     context.CancelFunc // ends the open poll; nil: there is none
	lastQueueSet   []string           // the set of queues of the last round

	// The rest is the polling goroutine's.
	pollSeq              uint64
	outcomeUnknown       bool // seq is that of a poll whose answer is not known
	queues               []string
	startIndex           uint64        // the index of the log that has all that it was given before; 0: not known
	unappliedAssignments []*assignment // that this master's table may not show yet
	slots                uint32
}

// pendingFetch is a FETCH under way.
type pendingFetch struct {
	by       caller
	queues   []string // in the order of the client's preference
	queueSet []string // the same, sorted
	deadline time.Time
	result   chan fetchResult
}

// fetchResult is the answer to a FETCH: a job, nothing or an error.
type fetchResult struct {
	*assignment
	err error
}

// assignment is a job that a process was given.
type assignment struct {
	*taskraftv1.Assignment
	worker, boot string
	index        uint64 // of the log, at which it was known
}

// workerID is the id of a process as a worker that is connected to a master.
func workerID(wid, master string) string { return wid + "@" + master }

// acquireProcess returns the process of a connection. The caller leaves it.
func (s *Server) acquireProcess(c *conn) *workerProcess {
	k := processKey{c.hello.WID, c.caller.token()}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.processes[k]
	if p == nil {
		p = &workerProcess{s: s, key: k, id: workerID(k.wid, s.cfg.Name), boot: k.wid, hello: c.hello, pollSeq: uint64(time.Now().UnixNano())}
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

// removeIfIdle drops a process that has no connection, once its last poll is over.
func (s *Server) removeIfIdle(p *workerProcess) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connCount == 0 && !p.polling && s.processes[p.key] == p {
		delete(s.processes, p.key)
	}
}

// fetch returns the next job, or nothing if there is none for two seconds or the client hangs up.
func (p *workerProcess) fetch(ctx context.Context, by caller, queues []string) fetchResult {
	f := &pendingFetch{by: by, queues: queues, queueSet: slices.Sorted(slices.Values(queues)), deadline: time.Now().Add(fetchTimeout), result: make(chan fetchResult, 1)}
	p.sentFetch.Store(true)
	p.mu.Lock()
	if p.announcedState != stateRunning { // as in Faktory, a process that has gone quiet gets no more jobs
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

// pollLoop asks for jobs as long as somebody waits for them.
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
			p.outcomeUnknown = false // who serves this master next asks the table what the process has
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

// pollRound is what is asked for at once: jobs of one set of queues.
type pollRound struct {
	first   *pendingFetch // nil: only the answer that is missing
	maxJobs uint32
	wait    time.Duration
}

// nextRound chooses for whom to ask: those who want other queues than in the last round take turns. It is called with mu held.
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
			r.wait = min(r.wait, roundTimeSlice)
		}
	}
	return r
}

// expireFetches answers those who have waited long enough. It is called with mu held.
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

// deliver hands jobs to those who wait for their queues, and returns the others. It is called with mu held.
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

// failFetches answers those who wait for the same as a round that was refused. Their clients may ask again at
// once, so they are kept waiting for a while.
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
