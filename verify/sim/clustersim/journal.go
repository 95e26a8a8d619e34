package clustersim

import (
	"bytes"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/verify/checker"
	"github.com/taskraft/taskraft/verify/sim"
)

// journal records what all masters applied and what clients were answered.
type journal struct {
	env *simEnv
	mu  sync.Mutex

	log      map[uint64]*record
	raftOnly map[uint64]string // entries that only Raft uses, such as the first of a term → a master that had them
	last     uint64
	terms    map[uint64]*leaderTerm // by term
	ops      []checker.Op
	acked    []uint64               // tasks whose submit was acknowledged
	ended    map[uint64]end         // tasks whose completion was accepted
	beats    map[uint64][]time.Time // heartbeats of a session that were answered, by their sending
	expired  []expiry
	archived []*archivedTask // in the order in which retention removed them
}

// record is an entry as the first master applied it.
type record struct {
	checker.Entry
	hash uint64
}

// leaderTerm is a term of a leader.
type leaderTerm struct {
	by    string    // the master that acknowledged something in it
	began time.Time // its first entry was applied
}

type end struct {
	fence  uint64
	result string
}

// expiry is the end of a session that was silent.
type expiry struct {
	session, term uint64
	at            time.Time // the first master applied it
}

func newJournal(env *simEnv) *journal {
	return &journal{env: env, log: map[uint64]*record{}, raftOnly: map[uint64]string{}, terms: map[uint64]*leaderTerm{}, ended: map[uint64]end{}, beats: map[uint64][]time.Time{}}
}

// applied compares an entry with what other masters, or this one before, did with it.
func (j *journal) applied(m *master, l *masterProcess, e cluster.AppliedEntry) {
	if l.disk.ended() {
		return // what a dead process does
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.recordRaftOnly(m, l.index, e.Index)
	l.index = e.Index
	if old := j.log[e.Index]; old != nil {
		j.compare(m, old, e)
		return
	}
	if by := j.raftOnly[e.Index]; by != "" {
		j.env.failf("%s has a command as entry %d of term %d, and %s has none (C2)", name(m.i), e.Index, e.Term, by)
	}
	r := &record{Entry: checker.Entry{Index: e.Index, Term: e.Term, Entry: bytes.Clone(e.Data)}, hash: e.Hash}
	j.log[e.Index], j.last = r, max(j.last, e.Index)
	if e.Done == nil {
		return
	}
	r.NotLeader = e.Done.NotLeader
	if r.NotLeader {
		j.env.reached("entry of another term's leader")
	}
	for i := range e.Done.Results {
		r.Results = append(r.Results, sim.ToModelResult(&e.Done.Results[i]))
	}
	for i := range e.Done.Events {
		r.Events = append(r.Events, eventOf(&e.Done.Events[i]))
		j.event(e, &e.Done.Events[i])
	}
	if j.terms[e.Term] == nil {
		j.terms[e.Term] = &leaderTerm{began: time.Now()}
	}
}

// restored records that a process goes on after a snapshot: what came before is no gap.
func (j *journal) restored(l *masterProcess, index uint64) {
	if l.disk.ended() {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if l.index == 0 {
		j.env.reached("table read from a snapshot")
	} else {
		j.env.reached("snapshot installed")
	}
	l.index = index
}

// recordRaftOnly records that, at one master, the entries between two others were only for Raft.
// It must be so everywhere (C2).
func (j *journal) recordRaftOnly(m *master, after, before uint64) {
	for i := after + 1; i < before; i++ {
		j.raftOnly[i] = name(m.i)
		if r := j.log[i]; r != nil {
			j.env.failf("%s has no command as entry %d, and others have one of term %d (C2)", name(m.i), i, r.Term)
		}
	}
}

// compare compares two masters, or two processes of one (C1, C2).
func (j *journal) compare(m *master, old *record, e cluster.AppliedEntry) {
	switch {
	case old.Term != e.Term || !bytes.Equal(old.Entry.Entry, e.Data):
		j.env.failf("%s has another entry %d of term %d than the others, of term %d (C2)", name(m.i), e.Index, e.Term, old.Term)
	case old.hash != e.Hash:
		j.env.failf("%s has the table %016x after entry %d, the others %016x (C1)", name(m.i), e.Hash, e.Index, old.hash)
	}
	j.env.reached("entry compared")
}

func (j *journal) event(e cluster.AppliedEntry, v *fsm.Event) {
	if v.Task != nil {
		j.fired(v)
		j.workflowEvent(v)
	}
	switch {
	case v.Kind == fsm.SessionClosed && v.Cause == fsm.CauseExpired:
		j.expired = append(j.expired, expiry{v.Session, e.Term, time.Now()})
		j.env.reached("session expired")
	case v.Archived:
		j.recordArchived(v)
	case v.Kind == fsm.ReportRefused:
		j.env.reached("report answered " + v.Outcome.String())
	case v.Kind == fsm.TaskAssigned && v.Cause != fsm.CauseNone:
		j.env.reached("attempt taken back")
	}
}

func eventOf(v *fsm.Event) checker.Event {
	out := checker.Event{Kind: v.Kind.String(), Cause: v.Cause.String(), Fence: v.Fence, Session: v.Session}
	if t := v.Task; t != nil {
		out.Task, out.State, out.Generation = t.ID, t.State.String(), t.Generation
		if v.Kind == fsm.TaskTrimmed { // it has the rest only on some masters
			return out
		}
		out.Failures, out.Crashes, out.RequestID = t.Failures, t.Crashes, t.RequestID
		if meant, ok := bytes.CutPrefix(t.Payload, []byte(intent)); ok {
			out.Intent = string(meant)
		}
		if t.Extras != nil {
			out.Schedule, out.Child = t.Extras.Schedule, t.Extras.Called
		}
	}
	return out
}

// acknowledged records which master answered in a term: there may only be one.
func (j *journal) acknowledged(by string, pos leader.Position) {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := j.terms[pos.Term]
	if r == nil {
		j.env.failf("%s acknowledged at entry %d in term %d, in which nothing was applied", by, pos.Index, pos.Term)
		return
	}
	if r.by == "" {
		r.by = by
	}
	if r.by != by {
		j.env.failf("%s and %s both acknowledged in term %d", r.by, by, pos.Term)
	}
}

// called records a call that has ended.
func (j *journal) called(op checker.Op) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ops = append(j.ops, op)
	if op.Kind == "submit" && op.Outcome == checker.OK {
		j.acked = append(j.acked, op.Task)
	}
	j.env.reached(op.Kind + " " + op.Outcome)
}

// some returns a task whose submit was acknowledged, 0 when there is none yet.
func (j *journal) some(pick func(n int) int) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.acked) == 0 {
		return 0
	}
	return j.acked[len(j.acked)-1-pick(min(len(j.acked), 40))]
}

// completed records that a worker's completion was accepted (S4).
func (j *journal) completed(task uint64, e end) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, twice := j.ended[task]; twice && old != e {
		j.env.failf("task %d: completions under fences %d and %d were both accepted (S4)", task, old.fence, e.fence)
	}
	j.ended[task] = e
	j.env.reached("completion accepted")
}

// beat records that the leader has answered a heartbeat, which was sent at this time.
func (j *journal) beat(session uint64, sent time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.beats[session] = append(j.beats[session], sent)
}

// slack is how much the check of expiries allows for entries under way.
const slack = 3 * time.Second

// judgeExpiries checks that no session ended within a TTL of an answered heartbeat, nor within one
// of a new leader's first entry (S7). The times of entries would show when the leader decided,
// except when a leader loses leadership and regains it in the same term: its clock then starts
// again from a wall clock that may have jumped.
func (j *journal) judgeExpiries() {
	for _, x := range j.expired {
		r := j.terms[x.term]
		if d := x.at.Sub(r.began); d < ttl-slack {
			j.env.failf("session %d was ended %v after the leader of term %d began: every session has %v (S7)", x.session, d, x.term, ttl)
		}
		for _, b := range j.beats[x.session] {
			if silent := x.at.Sub(b); silent > slack && silent < ttl-slack {
				j.env.failf("session %d was ended %v after a heartbeat that was answered (S7)", x.session, silent)
				break
			}
		}
	}
}
