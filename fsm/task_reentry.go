package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/rights"
)

// checkRetryOrMove decides whether an existing task may enter a queue through a retry or a move. c
// may be nil. mover is the number of the token that requested it, or 0.
func (m *Machine) checkRetryOrMove(t *Task, c *fsmpb.Change, mover uint64) Outcome {
	name, size := destinationQueue(t, c), m.bytesAfterRetryOrMove(t)
	if c != nil && c.Payload != nil {
		size += int64(len(c.Payload)-len(t.Payload)) + record.BlobSize(c.PayloadBlob) - record.BlobSize(t.Blobs().GetPayload())
	}
	if o := m.TrustOutcome(t, name, mover); o != Accepted && m.atLevel(feature.TrustedMoves) && !base.Mutated("S38") {
		return o
	}
	switch q := m.queueStates[name]; {
	case q == nil && !m.makeRoomForQueues(1, nil, nil):
		return QueuesFull
	case q != nil && !q.hasCapacityFor(queueLength{1, size}):
		return QueueFull
	}
	return Accepted
}

// destinationQueue returns the queue of a task after the change c, which may be nil.
func destinationQueue(t *Task, c *fsmpb.Change) string {
	if c != nil && c.Queue != nil {
		return queueName(*c.Queue)
	}
	return t.Queue
}

// bytesAfterRetryOrMove returns the number of bytes that a retried or moved task will count towards
// the max_bytes of its destination queue.
func (m *Machine) bytesAfterRetryOrMove(t *Task) int64 {
	if !m.atLevel(feature.Admission) {
		return int64(len(t.Payload))
	}
	return m.bytesInQueue(t)
}

// TrustOutcome decides whether a token may move a task with its workflow history into a queue
// (S38). The queue's workers will trust that history, although it was recorded under the
// permissions of another queue. mover is the token's number, or 0 without a token.
func (m *Machine) TrustOutcome(t *Task, queue string, mover uint64) Outcome {
	switch {
	case queue == t.Queue:
	case m.requiresSignalRole(queue) && slices.ContainsFunc(t.Steps().Done, func(d Step) bool {
		return d.Sender != "" && !m.allTokens.Named(d.Sender).May(rights.Signal, queue)
	}):
		return UntrustedSignal
	case t.IsWorkflow() && !m.mayMoveStepsIntoQueue(mover, queue):
		return UntrustedSteps
	}
	return Accepted
}

// TrustsEveryMove reports whether TrustOutcome accepts every task for this queue and token.
func (m *Machine) TrustsEveryMove(queue string, mover uint64) bool {
	return !m.requiresSignalRole(queue) && m.mayMoveStepsIntoQueue(mover, queue)
}

// mayMoveStepsIntoQueue reports whether a token may move a workflow with its recorded steps into a
// queue. The token needs one of two roles in that queue:
//   - The work role suffices, because the token's workers could record any steps there anyway.
//   - The operate role suffices unless the queue requires the signal role. The token then needs
//     that role too, because a forged step can skip an approval.
func (m *Machine) mayMoveStepsIntoQueue(token uint64, queue string) bool {
	t := m.allTokens.Numbered(token)
	return token == 0 || t.May(rights.Work, queue) ||
		(t.May(rights.Operate, queue) && (!m.requiresSignalRole(queue) || t.May(rights.Signal, queue)))
}
