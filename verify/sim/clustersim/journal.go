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

	log         map[uint64]*journalEntry
	raftOnly    map[uint64]string // entries that only Raft uses, such as the first of a term → a master that had them
	lastIndex   uint64
	terms       map[uint64]*leaderTerm // by term
	ops         []checker.Op
	acked       []uint64               // tasks whose submit was acknowledged
	completions map[uint64]completion  // tasks whose completion was accepted
	heartbeats  map[uint64][]time.Time // heartbeats of a session that were answered, by their sending
	expiries    []sessionExpiry
	archived    []*archivedTask // in the order in which retention removed them
}

// journalEntry is an entry as the first master applied it.
type journalEntry struct {
	checker.Entry
	hash uint64
}

// leaderTerm is a term of a leader.
type leaderTerm struct {
	leader string    // the master that acknowledged something in it
	start  time.Time // its first entry was applied
}

type completion struct {
	fence  uint64
	result string
}

// sessionExpiry is the end of a session that was silent.
type sessionExpiry struct {
	session, term uint64
	at            time.Time // the first master applied it
}

func newJournal(env *simEnv) *journal {
	return &journal{env: env, log: map[uint64]*journalEntry{}, raftOnly: map[uint64]string{}, terms: map[uint64]*leaderTerm{}, completions: map[uint64]completion{}, heartbeats: map[uint64][]time.Time{}}
}

// recordApplied compares an entry with what other masters, or this one before, did with it.
func (j *journal) recordApplied(m *master, proc *masterProcess, e cluster.AppliedEntry) {
	if proc.disk.isDead() {
		return // what a dead process does
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.recordRaftOnly(m, proc.lastApplied, e.Index)
	proc.lastApplied = e.Index
	if old := j.log[e.Index]; old != nil {
		j.compare(m, old, e)
		return
	}
	if other := j.raftOnly[e.Index]; other != "" {
		j.env.failf("%s has a command as entry %d of term %d, and %s has none (C2)", masterName(m.index), e.Index, e.Term, other)
	}
	r := &journalEntry{Entry: checker.Entry{Index: e.Index, Term: e.Term, Entry: bytes.Clone(e.Data)}, hash: e.Hash}
	j.log[e.Index], j.lastIndex = r, max(j.lastIndex, e.Index)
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
		r.Events = append(r.Events, toCheckerEvent(&e.Done.Events[i]))
		j.recordEvent(e, &e.Done.Events[i])
	}
	if j.terms[e.Term] == nil {
		j.terms[e.Term] = &leaderTerm{start: time.Now()}
	}
}

// recordRestore records that a process goes on after a snapshot: what came before is no gap.
func (j *journal) recordRestore(proc *masterProcess, index uint64) {
	if proc.disk.isDead() {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if proc.lastApplied == 0 {
		j.env.reached("table read from a snapshot")
	} else {
		j.env.reached("snapshot installed")
	}
	proc.lastApplied = index
}

// recordRaftOnly records that, at one master, the entries between two others were only for Raft.
// It must be so everywhere (C2).
func (j *journal) recordRaftOnly(m *master, after, before uint64) {
	for i := after + 1; i < before; i++ {
		j.raftOnly[i] = masterName(m.index)
		if r := j.log[i]; r != nil {
			j.env.failf("%s has no command as entry %d, and others have one of term %d (C2)", masterName(m.index), i, r.Term)
		}
	}
}

// compare compares two masters, or two processes of one (C1, C2).
func (j *journal) compare(m *master, old *journalEntry, e cluster.AppliedEntry) {
	switch {
	case old.Term != e.Term || !bytes.Equal(old.Entry.Entry, e.Data):
		j.env.failf("%s has another entry %d of term %d than the others, of term %d (C2)", masterName(m.index), e.Index, e.Term, old.Term)
	case old.hash != e.Hash:
		j.env.failf("%s has the table %016x after entry %d, the others %016x (C1)", masterName(m.index), e.Hash, e.Index, old.hash)
	}
	j.env.reached("entry compared")
}

func (j *journal) recordEvent(e cluster.AppliedEntry, v *fsm.Event) {
	if v.Task != nil {
		j.coverScheduledTask(v)
		j.coverWorkflow(v)
	}
	switch {
	case v.Kind == fsm.SessionClosed && v.Cause == fsm.CauseExpired:
		j.expiries = append(j.expiries, sessionExpiry{v.Session, e.Term, time.Now()})
		j.env.reached("session expired")
	case v.Archived:
		j.recordArchived(v)
	case v.Kind == fsm.ReportRefused:
		j.env.reached("report answered " + v.Outcome.String())
	case v.Kind == fsm.TaskAssigned && v.Cause != fsm.CauseNone:
		j.env.reached("attempt taken back")
	}
}

func toCheckerEvent(v *fsm.Event) checker.Event {
	out := checker.Event{Kind: v.Kind.String(), Cause: v.Cause.String(), Fence: v.Fence, Session: v.Session}
	if t := v.Task; t != nil {
		out.Task, out.State, out.Generation = t.ID, t.State.String(), t.Generation
		if v.Kind == fsm.TaskTrimmed { // it has the rest only on some masters
			return out
		}
		out.Failures, out.Crashes, out.RequestID = t.Failures, t.Crashes, t.RequestID
		if intentKey, ok := bytes.CutPrefix(t.Payload, []byte(intentPrefix)); ok {
			out.Intent = string(intentKey)
		}
		if t.Extras != nil {
			out.Schedule, out.Child = t.Extras.Schedule, t.Extras.Called
		}
	}
	return out
}

// recordAck records which master answered in a term: there may only be one.
func (j *journal) recordAck(acknowledger string, pos leader.Position) {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := j.terms[pos.Term]
	if r == nil {
		j.env.failf("%s acknowledged at entry %d in term %d, in which nothing was applied", acknowledger, pos.Index, pos.Term)
		return
	}
	if r.leader == "" {
		r.leader = acknowledger
	}
	if r.leader != acknowledger {
		j.env.failf("%s and %s both acknowledged in term %d", r.leader, acknowledger, pos.Term)
	}
}

// recordCall records a call that has ended.
func (j *journal) recordCall(op checker.Op) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ops = append(j.ops, op)
	if op.Kind == "submit" && op.Outcome == checker.OK {
		j.acked = append(j.acked, op.Task)
	}
	j.env.reached(op.Kind + " " + op.Outcome)
}

// randomAckedTask returns a task whose submit was acknowledged, 0 when there is none yet.
func (j *journal) randomAckedTask(pick func(n int) int) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.acked) == 0 {
		return 0
	}
	return j.acked[len(j.acked)-1-pick(min(len(j.acked), 40))]
}

// recordCompletion records that a worker's completion was accepted (S4).
func (j *journal) recordCompletion(task uint64, e completion) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, twice := j.completions[task]; twice && old != e {
		j.env.failf("task %d: completions under fences %d and %d were both accepted (S4)", task, old.fence, e.fence)
	}
	j.completions[task] = e
	j.env.reached("completion accepted")
}

// recordHeartbeat records that the leader has answered a heartbeat, which was sent at this time.
func (j *journal) recordHeartbeat(session uint64, sent time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.heartbeats[session] = append(j.heartbeats[session], sent)
}

// expirySlack is how much the check of expiries allows for entries under way.
const expirySlack = 3 * time.Second

// checkExpiries checks that no session ended within a TTL of an answered heartbeat, nor within one
// of a new leader's first entry (S7). The times of entries would show when the leader decided,
// except when a leader loses leadership and regains it in the same term: its clock then starts
// again from a wall clock that may have jumped.
func (j *journal) checkExpiries() {
	for _, x := range j.expiries {
		r := j.terms[x.term]
		if d := x.at.Sub(r.start); d < sessionTTL-expirySlack {
			j.env.failf("session %d was ended %v after the leader of term %d began: every session has %v (S7)", x.session, d, x.term, sessionTTL)
		}
		for _, b := range j.heartbeats[x.session] {
			if silent := x.at.Sub(b); silent > expirySlack && silent < sessionTTL-expirySlack {
				j.env.failf("session %d was ended %v after a heartbeat that was answered (S7)", x.session, silent)
				break
			}
		}
	}
}
