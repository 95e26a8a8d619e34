package worker

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxBatchReports = 1000    // reports in one message
	maxBatchBytes   = 1 << 20 // of reports in one message; a single one may be larger
)

// sendLoop sends whatever is ready: reports in as few messages as they fit in,
// heartbeats, the state of the slots, the goodbye. An error only ends the stream:
// receive returns the reason.
func (s *stream) sendLoop(ctx context.Context) {
	w := s.w
	seq := uint64(0)
	var flush <-chan time.Time // when to send output and progress; nil: none is pending
	var lastFlush time.Time
	var batch []*attempt
	for {
		var extra taskraftv1.WorkerMessage
		select {
		case <-ctx.Done():
			return
		case <-w.table.ready:
		case <-w.table.output.ready:
			flush = time.After(time.Until(lastFlush.Add(flushInterval)))
			continue
		case <-flush:
			flush, lastFlush = nil, time.Now()
			w.table.output.collect(&extra)
		case <-s.heartbeatTicker.C:
			seq++
			count, hash := w.table.heldSummary()
			w.table.lease.onHeartbeatSent()
			extra.Heartbeat = &taskraftv1.StreamHeartbeat{Seq: seq, HeldCount: uint32(count), HeldHash: hash}
			extra.Running = w.runningSteps.heartbeatList()
		case <-w.sendGoodbye:
			extra.Goodbye = true
		}
		batch = w.table.swapOutbox(batch)
		if !s.sendSlotState(&extra) || s.sendReports(batch, &extra) != nil {
			return
		}
		clear(batch)
		if extra.GetGoodbye() {
			w.goodbyeSent.Store(true)
			_ = s.grpc.CloseSend() // never fails: the stream was open a moment ago
			return
		}
	}
}

// sendSlotState tells the master what has changed in the state of the slots. That the
// worker takes no more tasks goes first: else it could be given again what it hands
// back. False: the stream ends.
func (s *stream) sendSlotState(extra *taskraftv1.WorkerMessage) bool {
	state := s.w.table.slotState()
	if state == s.reportedState {
		return true
	}
	previous := s.reportedState
	s.reportedState = state
	if state.stuckChanges != previous.stuckChanges {
		extra.Stuck = &taskraftv1.StuckSlots{Fences: s.w.table.stuckFences()}
	}
	if state.withheld != previous.withheld {
		extra.Withheld = new(uint32(state.withheld))
	}
	switch {
	case state.unavailable && !previous.unavailable:
		return s.grpc.Send(&taskraftv1.WorkerMessage{Draining: true}) == nil
	case !state.unavailable && (previous.unavailable || state.repairedCount != previous.repairedCount):
		s.cancel(errResume) // only an attach has masters assign again
		return false
	}
	return true
}

// sendReports sends the reports of batch. The messages also carry what is in
// last: output, progress, the state of the slots, a heartbeat or a goodbye.
func (s *stream) sendReports(batch []*attempt, extra *taskraftv1.WorkerMessage) error {
	// Pending output goes first: the rest of an attempt's output is with its report.
	m, count, bytes := &taskraftv1.WorkerMessage{Progress: extra.GetProgress(), Output: extra.GetOutput()}, 0, 0
	m.Withheld = extra.Withheld // before any report, whose slot the master would fill at once
	for _, a := range batch {
		if count == maxBatchReports || count > 0 && bytes+a.size() > maxBatchBytes {
			if err := s.grpc.Send(m); err != nil {
				return err
			}
			m, count, bytes = &taskraftv1.WorkerMessage{}, 0, 0
		}
		count, bytes = count+1, bytes+a.size()
		if o := a.out.Load(); o != nil { // its output goes before its report
			var n int
			m.Output, n = s.w.table.output.appendFinal(o, m.GetOutput())
			bytes += n
		}
		switch {
		case a.complete != nil:
			m.Completions = append(m.Completions, a.complete)
		case a.fail != nil:
			m.Failures = append(m.Failures, a.fail)
		default:
			m.Releases = append(m.Releases, a.release)
		}
	}
	m.Heartbeat, m.Stuck, m.Goodbye = extra.GetHeartbeat(), extra.GetStuck(), extra.GetGoodbye()
	m.Running = extra.GetRunning()
	if count == 0 && m.Heartbeat == nil && m.Stuck == nil && m.Withheld == nil && !m.Goodbye && len(m.Progress)+len(m.Output) == 0 {
		return nil
	}
	return s.grpc.Send(m)
}
