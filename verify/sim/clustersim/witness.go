package clustersim

import (
	"context"
	"sync/atomic"
	"time"
)

// witnesses are two clients that call a leader which looks dead to the other masters and is not.
// These elect a new leader at once, while the old one still relies on its lease for some hundred
// milliseconds. One client submits to the new leader; the other one reads from the old leader,
// which must not answer from its own table (S12).
type witnesses struct {
	ctx            context.Context
	writer, reader *submitter
	busy           *atomic.Bool
}

const (
	// firstWitness numbers them far behind other submitters.
	firstWitness = 50
	// witnessDuration is for how long they look.
	witnessDuration = 1500 * time.Millisecond
)

func newWitnesses(ctx context.Context, env *simEnv) witnesses {
	s := witnesses{ctx: ctx, writer: newSubmitter(env, firstWitness), reader: newSubmitter(env, firstWitness+1), busy: new(atomic.Bool)}
	s.writer.maxRetryDelay = 20 * time.Millisecond
	return s
}

// watchLeader makes the witnesses call a leader, unless they are busy with one.
func (s witnesses) watchLeader(m *master) {
	if !s.busy.CompareAndSwap(false, true) {
		return
	}
	until := time.Now().Add(witnessDuration)
	writing := make(chan struct{})
	m.clients.Go(func() {
		defer close(writing)
		w := s.writer
		w.avoided, w.avoidedUntil = m.index, until
		for w.switchMaster(nil); time.Now().Before(until) && sleep(s.ctx, w.randomDuration(w.rng, 100*time.Millisecond)) == nil; {
			w.submit(s.ctx)
		}
	})
	m.clients.Go(func() {
		defer s.busy.Store(false)
		for time.Now().Before(until) && sleep(s.ctx, s.reader.randomDuration(s.reader.rng, 20*time.Millisecond)) == nil {
			s.readFromOldLeader(m)
		}
		<-writing
	})
}

// readFromOldLeader reads from the old leader, and records whether that did not know that it is deposed.
func (s witnesses) readFromOldLeader(m *master) {
	if m.isDualLeader() {
		m.reached("leader asked that was deposed unawares")
	}
	s.reader.leader = m.index
	s.reader.get(s.ctx)
}

// witnessWriteWindow is for how long the successor's heartbeats alone reach an old leader.
const witnessWriteWindow = 300 * time.Millisecond

// writeOnce submits one task to a leader that has a successor: what the old leader appends to its
// log before it learns of the new one will be replaced.
func (s witnesses) writeOnce(m *master) {
	if !s.busy.CompareAndSwap(false, true) {
		return
	}
	m.clients.Go(func() {
		defer s.busy.Store(false)
		if sleep(s.ctx, m.randomDuration(s.writer.rng, witnessWriteWindow)) != nil {
			return
		}
		if m.isDualLeader() {
			m.reached("leader written to that was deposed unawares")
		}
		s.writer.leader = m.index
		s.writer.submit(s.ctx)
	})
}
