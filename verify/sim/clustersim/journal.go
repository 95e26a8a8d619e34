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

// journal records the entries that the masters applied, and the responses that clients received.
type journal struct {
	env *simEnv
	mu  sync.Mutex

	log         map[uint64]*journalEntry
	raftOnly    map[uint64]string // for each of Raft's internal entries, such as the first of a term, a master that had it
	lastIndex   uint64
	terms       map[uint64]*leaderTerm // by term
	ops         []checker.Op
	acked       []uint64               // tasks whose submit was acknowledged
	completions map[uint64]completion  // the accepted completions, by task
	heartbeats  map[uint64][]time.Time // the send times of acknowledged heartbeats, by session
	expiries    []sessionExpiry
	archived    []*archivedTask // in the order in which retention removed them
}

// journalEntry is an entry as the first master applied it, with the hash of the resulting state.
type journalEntry struct {
	checker.Entry
	hash uint64
}

// leaderTerm describes one term.
type leaderTerm struct {
	leader string    // the master that has acknowledged a call in the term
	start  time.Time // when the term's first entry was applied
}

type completion struct {
	fence  uint64
	result string
}

// sessionExpiry records that a session expired for lack of heartbeats.
type sessionExpiry struct {
	session, term uint64
	at            time.Time // when the first master applied the expiry
}

func newJournal(env *simEnv) *journal {
	return &journal{env: env, log: map[uint64]*journalEntry{}, raftOnly: map[uint64]string{}, terms: map[uint64]*leaderTerm{}, completions: map[uint64]completion{}, heartbeats: map[uint64][]time.Time{}}
}

// recordApplied records an applied entry. If another master or an earlier process has already
// applied that index, it compares the two.
func (j *journal) recordApplied(m *master, proc *masterProcess, e cluster.AppliedEntry) {
	if proc.disk.isDead() {
		return // a dead process has no effect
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
	if !r.NotLeader && (j.env.swarm.holds || j.env.swarm.apps) {
		decoded, err := fsm.DecodeEntry(bytes.Clone(e.Data))
		if err != nil {
			j.env.failf("decode entry %d: %v", e.Index, err)
			return
		}
		j.coverHolds(e, decoded.Commands)
		j.coverApps(e, decoded.Commands)
	}
	if j.terms[e.Term] == nil {
		j.terms[e.Term] = &leaderTerm{start: time.Now()}
	}
}

// recordRestore records that a process continues from a snapshot, so the skipped entries do not
// count as a gap.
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

// recordRaftOnly records that, on one master, the entries between two indexes were internal to
// Raft. The same must be true on every master (C2).
func (j *journal) recordRaftOnly(m *master, after, before uint64) {
	for i := after + 1; i < before; i++ {
		j.raftOnly[i] = masterName(m.index)
		if r := j.log[i]; r != nil {
			j.env.failf("%s has no command as entry %d, and others have one of term %d (C2)", masterName(m.index), i, r.Term)
		}
	}
}

// compare compares an entry with an earlier application of the same index, by another master or
// process (C1, C2).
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
		out.Task = t.ID
		out.State = t.State.String()
		out.Generation = t.Generation
		if v.Kind == fsm.TaskTrimmed { // the other fields are available only on some masters
			return out
		}
		out.Failures = t.Failures
		out.Crashes = t.Crashes
		out.RequestID = t.RequestID
		if intentKey, ok := bytes.CutPrefix(t.Payload, []byte(intentPrefix)); ok {
			out.Intent = string(intentKey)
		}
		if t.Extras != nil {
			out.Schedule, out.Follows = t.Extras.Schedule, t.Extras.Follows
		}
	}
	return out
}

// recordAck records that a master has acknowledged a call. Only one master may do so in each term.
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

// recordCall records a call that has returned.
func (j *journal) recordCall(op checker.Op) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ops = append(j.ops, op)
	if op.Kind == "submit" && op.Outcome == checker.OK {
		j.acked = append(j.acked, op.Task)
	}
	j.env.reached(op.Kind + " " + op.Outcome)
}

// randomAckedTask returns one of the 40 most recently acknowledged tasks, or 0 if there is none
// yet.
func (j *journal) randomAckedTask(pick func(n int) int) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.acked) == 0 {
		return 0
	}
	return j.acked[len(j.acked)-1-pick(min(len(j.acked), 40))]
}

// recordCompletion records that a worker's completion was accepted, and checks that the task has no
// other (S4).
func (j *journal) recordCompletion(task uint64, e completion) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, twice := j.completions[task]; twice && old != e {
		j.env.failf("task %d: completions under fences %d and %d were both accepted (S4)", task, old.fence, e.fence)
	}
	j.completions[task] = e
	j.env.reached("completion accepted")
}

// recordHeartbeat records that the leader has acknowledged a heartbeat that was sent at the given
// time.
func (j *journal) recordHeartbeat(session uint64, sent time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.heartbeats[session] = append(j.heartbeats[session], sent)
}

// expirySlack is the tolerance of checkExpiries for entries in flight.
const expirySlack = 3 * time.Second

// checkExpiries checks that no session expired within a TTL of an acknowledged heartbeat, or of a
// new leader's first entry (S7).
//
// It uses the times at which entries were applied, because the entries' own timestamps are not
// reliable. If a leader loses and regains leadership in the same term, its timestamps restart from
// a wall clock that may have jumped.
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
