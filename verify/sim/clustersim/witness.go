package clustersim

import (
	"context"
	"sync/atomic"
	"time"
)

// witnesses are two clients that check that a deposed leader serves no stale reads (S12). They act
// when the leader is alive but looks dead to the other masters. Those masters elect a new leader
// immediately, while the old one relies on its lease for a few hundred milliseconds more.
//
// One client submits to the new leader. The other reads from the old leader, which must not respond
// from its own state.
type witnesses struct {
	ctx            context.Context
	writer, reader *submitter
	busy           *atomic.Bool
}

const (
	// firstWitness is the client number, for newSubmitter, of the first of the two clients that
	// test a deposed leader. It is well above the numbers of other clients.
	firstWitness = 50
	// witnessDuration is how long the two clients that test a deposed leader (the witnesses) keep
	// making calls.
	witnessDuration = 1500 * time.Millisecond
)

func newWitnesses(ctx context.Context, env *simEnv) witnesses {
	s := witnesses{ctx: ctx, writer: newSubmitter(env, firstWitness), reader: newSubmitter(env, firstWitness+1), busy: new(atomic.Bool)}
	s.writer.maxRetryDelay = 20 * time.Millisecond
	return s
}

// watchLeader starts the two clients for a leader that is about to look dead. One submits tasks to
// the other masters, and one reads from m. It does nothing if they are still busy with another
// leader.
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

// readFromOldLeader reads from the old leader, and records coverage if that does not know yet that
// it is deposed.
func (s witnesses) readFromOldLeader(m *master) {
	if m.isDualLeader() {
		m.reached("leader asked that was deposed unawares")
	}
	s.reader.leader = m.index
	s.reader.get(s.ctx)
}

// witnessWriteWindow is the time during which only the new leader's heartbeats, but not its
// entries, reach an old leader.
const witnessWriteWindow = 300 * time.Millisecond

// writeOnce submits one task to a leader that has a successor. The entries that the old leader
// appends before it learns of the new one will be overwritten.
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
