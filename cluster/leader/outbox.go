package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// Delivery is everything that is ready to be sent to a worker.
type Delivery struct {
	Assignments  []*fsm.Task // frozen; Fence and Deadline are the attempt's
	Outcomes     []TaskOutcome
	Aborts       []Abort
	HeartbeatSeq uint64 // the heartbeat that this answers, 0: none
	AttachAgain  bool
	NoMoreTasks  bool
	Moved        *Leader // another master may lead: the last delivery
}

// TaskOutcome answers one Complete, Fail or Release.
type TaskOutcome struct {
	Task, Fence uint64
	Outcome     fsm.Outcome
}

// Abort asks the worker to stop an execution whose fence is void.
type Abort struct {
	Task, Fence uint64
	Cause       fsm.Cause
}

// outbox gathers the next Delivery of a stream. A worker's slots bound what it holds, and
// maxUnacked what it may report before it gets the outcomes. If a worker does not read
// its stream, checkStream ends it long before more comes together.
type outbox struct {
	assignments  []*fsm.Task
	outcomes     []TaskOutcome
	aborts       []Abort
	heartbeatSeq uint64
	attachAgain  bool
	noMoreTasks  bool
	moved        *Leader
}

func (o *outbox) isEmpty() bool {
	return len(o.assignments) == 0 && len(o.outcomes) == 0 && len(o.aborts) == 0 &&
		o.heartbeatSeq == 0 && !o.attachAgain && !o.noMoreTasks && o.moved == nil
}

func (o *outbox) len() int { return len(o.assignments) + len(o.outcomes) + len(o.aborts) }

// toDelivery makes b show the outbox's content.
func (o *outbox) toDelivery(d *Delivery) {
	*d = Delivery{
		Assignments: o.assignments, Outcomes: o.outcomes, Aborts: o.aborts,
		HeartbeatSeq: o.heartbeatSeq, AttachAgain: o.attachAgain, NoMoreTasks: o.noMoreTasks, Moved: o.moved,
	}
}

// reset empties the outbox and keeps its memory.
func (o *outbox) reset() {
	clear(o.assignments)
	*o = outbox{assignments: o.assignments[:0], outcomes: o.outcomes[:0], aborts: o.aborts[:0]}
}

// flushLater wakes the stream's sender at the end of this apply.
func (l *leadership) flushLater(s *Stream) {
	if !s.needsFlush {
		s.needsFlush = true
		l.streamsToFlush = append(l.streamsToFlush, s)
	}
}

func (l *leadership) flushStreams() {
	for _, s := range l.streamsToFlush {
		s.needsFlush = false
		if s.unreadSince == 0 && !s.outbox.isEmpty() {
			s.unreadSince = max(l.sessionNow(), 1)
		}
		s.wake.Notify()
	}
	clear(l.streamsToFlush)
	l.streamsToFlush = l.streamsToFlush[:0]
}

// checkStream ends a stream whose worker does not read, or whose entry failed although no
// other master leads.
func (l *leadership) checkStream(s *Stream) {
	now := l.sessionNow()
	switch {
	case s.outbox.len() > 4*s.slots+maxUnacked,
		s.unreadSince != 0 && now-s.unreadSince > s.session.ttl:
		l.e.counters.slowConsumers.Add(1)
		l.closeStream(s, ErrSlowConsumer)
	case s.entryFailedAt != 0 && now-s.entryFailedAt > failedEntryGracePeriod:
		l.closeStream(s, ErrUncertain)
	}
}

// failedEntryGracePeriod is how long a stream whose entry failed waits for news of another
// leader. After that it ends, and the worker attaches again and learns what was applied.
const failedEntryGracePeriod = time.Second

func (l *leadership) markEntryFailed(s *Stream) {
	if s.entryFailedAt == 0 {
		s.entryFailedAt = max(l.sessionNow(), 1)
	}
}
