package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// Delivery is everything that is ready to be sent to a worker.
type Delivery struct {
	Assignments  []*fsm.Task // immutable; Fence and Deadline describe the attempt
	Outcomes     []TaskOutcome
	Aborts       []Abort
	HeartbeatSeq uint64 // the heartbeat being acknowledged, or 0
	AttachAgain  bool
	NoMoreTasks  bool
	Moved        *Leader // set in the final delivery if this master has lost leadership
}

// TaskOutcome is the outcome of one reported completion, failure or release.
type TaskOutcome struct {
	Task, Fence uint64
	Outcome     fsm.Outcome
}

// Abort asks the worker to stop running an attempt that is no longer valid.
type Abort struct {
	Task, Fence uint64
	Cause       fsm.Cause
}

// outbox accumulates the next Delivery of a stream. The worker's slots bound the assignments, and
// maxUnacked bounds the outcomes. If a worker stops reading, checkStream closes its stream before
// the outbox grows much further.
type outbox struct {
	assignments  []*fsm.Task
	outcomes     []TaskOutcome
	aborts       []Abort
	heartbeatSeq uint64
	attachAgain  bool
	noMoreTasks  bool
	newLeader    *Leader
}

func (o *outbox) isEmpty() bool {
	return len(o.assignments) == 0 && len(o.outcomes) == 0 && len(o.aborts) == 0 &&
		o.heartbeatSeq == 0 && !o.attachAgain && !o.noMoreTasks && o.newLeader == nil
}

func (o *outbox) len() int { return len(o.assignments) + len(o.outcomes) + len(o.aborts) }

// toDelivery sets d to the contents of the outbox. The slices are shared, not copied.
func (o *outbox) toDelivery(d *Delivery) {
	*d = Delivery{
		Assignments: o.assignments, Outcomes: o.outcomes, Aborts: o.aborts,
		HeartbeatSeq: o.heartbeatSeq, AttachAgain: o.attachAgain, NoMoreTasks: o.noMoreTasks, Moved: o.newLeader,
	}
}

// reset empties the outbox, and keeps its slices for reuse.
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
		if s.outboxUnreadSince == 0 && !s.outbox.isEmpty() {
			s.outboxUnreadSince = max(l.sessionNow(), 1)
		}
		s.wake.Notify()
	}
	clear(l.streamsToFlush)
	l.streamsToFlush = l.streamsToFlush[:0]
}

// checkStream closes a stream if its worker has stopped reading. It also closes the stream if a log
// entry that carried the worker's task results has failed, and no new leader was announced within
// failedEntryGracePeriod.
func (l *leadership) checkStream(s *Stream) {
	now := l.sessionNow()
	switch {
	case s.outbox.len() > 4*s.slots+maxUnacked,
		s.outboxUnreadSince != 0 && now-s.outboxUnreadSince > s.session.ttl:
		l.e.counters.slowConsumers.Add(1)
		l.closeStream(s, ErrSlowConsumer)
	case s.entryFailedAt != 0 && now-s.entryFailedAt > failedEntryGracePeriod:
		l.closeStream(s, ErrUncertain)
	}
}

// failedEntryGracePeriod is how long a stream whose entry has failed waits for a new leader to be
// announced. The stream is then closed, so that the worker attaches again and learns which reports
// were applied.
const failedEntryGracePeriod = time.Second

func (l *leadership) markEntryFailed(s *Stream) {
	if s.entryFailedAt == 0 {
		s.entryFailedAt = max(l.sessionNow(), 1)
	}
}
