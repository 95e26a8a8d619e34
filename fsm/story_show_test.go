package fsm

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// show prints a part of the state, as in "show tasks", "show task 3", "show queue q", "show session
// w01", "show due", "show held 3" or "show payload 3".
func (s *story) show(words []string) {
	switch words[0] {
	case "tasks":
		var all []*Task
		for t := range s.m.TasksBefore(0) {
			all = append([]*Task{t}, all...)
		}
		for _, t := range all {
			s.printf("%s", s.taskText(t))
		}
	case "task":
		s.showTask(s.parseNumber(words[1]))
	case "payload":
		t := s.task(s.parseNumber(words[1]))
		s.printf("payload %q, %d bytes in the queue", t.Payload, s.m.Queue(t.Queue).LiveBytes)
	case "held":
		s.printf("held by %q", s.m.HeldBy(s.task(s.parseNumber(words[1]))))
	case "named":
		var ids []uint64
		for t := range s.m.Find(nil, 0, WithRequestID(words[1])) {
			ids = append(ids, t.ID)
		}
		s.printf("records %v, keys %v", ids, s.m.TasksOfRequest(words[1]))
	case "queue":
		s.showQueue(words[1])
	case "session":
		ses := s.m.Session(s.parseSession(words[1]))
		if ses == nil {
			s.printf("none")
			return
		}
		beats := ""
		if ses.Beats {
			beats = " beats"
		}
		if ses.Drained {
			beats += " drained"
		}
		s.printf("session %d of %s/%s slots=%d held=%d assigned=%d draining=%v clearing=%v ending=%q assignable=%d%s", ses.ID, ses.Worker, ses.Boot,
			ses.Slots, ses.Held, ses.AssignedTotal, ses.Draining, ses.Clearing, ses.Ending, s.m.Assignable(ses.ID, MaxSlots), beats)
		if ses.Steps {
			s.printf("  knows steps")
		}
		for i, has := range ses.Has {
			s.printf("  has %s %d of %d taken", has.Name, ses.Taken[i], has.N)
		}
		if ses.MakesRoom {
			s.printf("  makes room")
		}
		if len(ses.Kinds)+len(ses.Programs)+len(ses.Refused)+len(ses.Stuck) > 0 {
			s.printf("  runs kinds=%v programs=%v refused=%q stuck=%v", ses.Kinds, ses.Programs, ses.Refused, ses.Stuck)
		}
	case "batch":
		s.showBatch(s.parseNumber(words[1]))
	case "sweeps":
		for c := range s.m.Sweeps() {
			s.printf("sweep %d matched=%d cancelled=%d ended=%d left=%d done=%v", c.ID, c.Matched, c.Cancelled, c.Ended, c.Left, c.FinishedAt != 0)
		}
	case "find":
		var ids []uint64
		for t := range s.m.Find(s.parseArgs(words[1:]).filter(), 0) {
			ids = append(ids, t.ID)
		}
		s.printf("found %v", ids)
	case "dead":
		for g := range s.m.DeadGroups(&fsmpb.RetryDead{}, 0) {
			s.printf("group %s/%s %q count=%d first=%s last=%s example=%d", g.Queue, g.Kind, g.Error, g.Count, s.formatTime(g.FirstAt), s.formatTime(g.LastAt), g.Example)
		}
	case "pushes":
		for p := range s.m.Pushes() {
			s.printf("%s worker=%q fixed=%v%s", p.Addr, p.Worker, p.Fixed, formatNonZero(" token", p.Token))
		}
	case "broadcast":
		s.showBroadcast(s.parseNumber(words[1]))
	case "worker":
		w := s.m.Worker(words[1])
		if w == nil {
			s.printf("none")
			return
		}
		s.printf("worker %s/%s seen=%s drained=%v%s", w.Name, w.Boot, s.formatTime(w.SeenAt), w.Drained, formatNonZero(" token", w.Token))
		if ses := w.Session; ses != nil {
			s.printf("  session %d held=%d assigned=%d completed=%d failed=%d", ses.ID, ses.Held, ses.AssignedTotal, ses.CompletedTotal, ses.FailedTotal)
		}
	case "due":
		if len(words) > 1 {
			s.printf("next due %s, sparing until %s", s.formatTime(s.m.NextDueSparing(testStartTime+s.parseDuration(words[1]))), words[1])
			return
		}
		s.printf("next due %s", s.formatTime(s.m.NextDue()))
	case "counts":
		tasks, sessions, queues := s.m.Counts()
		s.printf("tasks=%d sessions=%d queues=%d workers=%d requests=%d clients=%d level=%d", tasks, sessions, queues,
			s.m.sessions.workerRecords.Len(), s.m.requests.Len(), s.m.clients.Len(), s.m.FeatureLevel())
	case "tokens":
		for t := range s.m.Tokens().All() {
			s.printf("%s number=%d revision=%d secrets=%d may %v expires=%s by %q%s", t.Name, t.Number, t.Revision, len(t.Secrets), t.Rights.Strings(), s.formatTime(t.Expires), t.MadeBy, formatNonZero(" rate", uint64(t.Rate)))
			if t.Person != nil && len(t.Person.Addresses) > 0 {
				s.printf("  addresses %v", t.Person.Addresses)
			}
		}
	case "line":
		line := newTestSecret(words[1], 0)
		t := s.m.Tokens().WithSum([32]byte(line.Sum))
		gone := s.m.Tokens().RemovedWithID([16]byte(line.Id))
		switch {
		case t != nil:
			s.printf("that of %s", t.Name)
		case gone != nil:
			s.printf("that of %s until %s, by %q, expired=%v renewed=%v", gone.Name, s.formatTime(gone.At), gone.By, gone.Expired, gone.Renewed)
		default:
			s.printf("nobody's")
		}
	case "retention":
		s.printf("%d of at most %d records", s.m.FinishedTasks(), s.m.RetainCount())
	case "lock":
		s.printf("locked=%v changes=%d", s.m.Lock().Locked, s.m.Lock().Changes)
	case "unserved":
		for _, u := range s.m.Presence().Unserved(words[1]) {
			s.printf("%d of %q wait for a worker, require=%v", u.Tasks, u.Class, u.Require)
		}
	case "schedule":
		s.showSchedule(words[1])
	default:
		s.Fatalf("show what? %v", words)
	}
}

func (s *story) showBroadcast(id uint64) {
	t, _ := s.m.Task(id)
	if t == nil || t.Broadcast() == nil {
		s.printf("no broadcast")
		return
	}
	b := t.Broadcast()
	s.printf("broadcast %d %s %q targets=%d acked=%d failed=%d until=%s audience=%v sweep=%d/%d generation=%d %s", id, t.State, t.Reason, b.Targets, b.Acked,
		b.Failed, s.formatTime(b.Until), b.Audience, b.Action, b.ActionDone, t.Generation, t.Error)
	for target := range s.m.Targets(id, 0) {
		s.printf("  %s: %s", target.Target().Worker, s.taskText(target))
	}
}

func (s *story) showTask(id uint64) {
	t, known := s.m.Task(id)
	if t == nil {
		s.printf("task %d: none, known=%v", id, known)
		return
	}
	s.printf("%s", s.taskText(t))
	for _, e := range t.Ended {
		s.printf("  ended #%d %s/%s %s verb=%d at %s %s", e.Fence, e.Worker, e.Boot, e.Cause, e.Verb, s.formatTime(e.At), e.Error)
	}
	for _, p := range t.Superseded() {
		s.printf("  superseded #%d %s %s %q truncated=%v at %s", p.Fence, p.Worker, p.Outcome, p.Result, p.Truncated, s.formatTime(p.At))
	}
}

func (s *story) taskText(t *Task) string {
	var b strings.Builder
	fmt.Fprintf(&b, "task %d %s queue=%s attempts=%d failures=%d crashes=%d/%d eligible=%s", t.ID, t.State, t.Queue,
		t.Attempts, t.Failures, t.Crashes, t.SoloCrashes, s.formatTime(t.EligibleAt))
	if first := s.m.WaitsBehind(t); first != 0 {
		fmt.Fprintf(&b, " behind=%d", first)
	}
	if t.IsReplaced() {
		fmt.Fprintf(&b, " replaced_by=%d", t.Extras.ReplacedBy)
	}
	if t.Generation > 1 {
		fmt.Fprintf(&b, " generation=%d", t.Generation)
	}
	if x := t.Extras; x != nil && len(x.After)+len(x.OnSuccess)+len(x.OnDead)+int(x.Batch|x.Follows|x.FollowsBatch) > 0 {
		fmt.Fprintf(&b, " kind=%s", t.Kind)
		for _, p := range x.After {
			fmt.Fprintf(&b, " after=%d", p.Task)
		}
		if x.Waiting {
			fmt.Fprintf(&b, " waits=%d", s.m.PendingParents(t.ID))
		}
		for _, n := range []struct {
			name string
			id   uint64
		}{{"batch", x.Batch}, {"follows", x.Follows}, {"follows_batch", x.FollowsBatch}} {
			if n.id != 0 {
				fmt.Fprintf(&b, " %s=%d", n.name, n.id)
			}
		}
	}
	b.WriteString(formatNonZero(" maker", t.Maker))
	if t.Priority != 0 {
		fmt.Fprintf(&b, " priority=%d", t.Priority)
	}
	if t.Fence != 0 {
		fmt.Fprintf(&b, " fence=%d worker=%s/%s session=%d deadline=%s", t.Fence, t.Worker, t.Boot, t.Session, s.formatTime(t.Deadline))
		if t.SelfFence {
			b.WriteString(" self_fence")
		}
	}
	if x := t.Extras; x != nil && x.Schedule != "" {
		fmt.Fprintf(&b, " schedule=%s@%s", x.Schedule, s.formatTime(x.FireTime))
	}
	if x := t.Extras; x != nil && x.Trace != nil {
		fmt.Fprintf(&b, " trace=%s/%s", x.Trace.Parent, x.Trace.State)
	}
	if t.Redeemable {
		b.WriteString(" redeemable")
	}
	if t.Solo {
		b.WriteString(" solo")
	}
	for _, d := range t.Steps().Done {
		fmt.Fprintf(&b, " step=%d/%s:%q%s", d.Kind, d.Name, cmp.Or(string(d.Result), d.Error), formatNonZero("#", d.Fence))
	}
	if w := t.Steps().BlockingWait(); w != nil {
		fmt.Fprintf(&b, " waits_for=%d/%s until=%s%s", w.Kind, w.Name, s.formatTime(w.Until), formatNonZero(" of", w.Task))
	}
	if p := t.LastProgress(); p != nil {
		fmt.Fprintf(&b, " progress=%d#%d", p.Done, p.Fence)
	}
	if t.Reason != "" {
		fmt.Fprintf(&b, " reason=%q", t.Reason)
	}
	if t.FinishedAt != 0 {
		fmt.Fprintf(&b, " finished=%s", s.formatTime(t.FinishedAt))
	}
	if len(t.Result) > 0 {
		fmt.Fprintf(&b, " result=%q", t.Result)
	}
	if t.Error != "" {
		fmt.Fprintf(&b, " error=%q", t.Error)
	}
	return b.String()
}

// formatNonZero returns "name=n", or the empty string if n is 0.
func formatNonZero(name string, n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%s=%d", name, n)
}

func (s *story) showBatch(id uint64) {
	b := s.m.Batch(id)
	if b == nil {
		s.printf("none")
		return
	}
	s.printf("batch %d %q%s first=%d total=%d committed=%s finished=%s cancelled=%s %s", b.ID, b.Name, formatNonZero(" maker", b.Maker), b.First, b.Total,
		s.formatTime(b.CommittedAt), s.formatTime(b.FinishedAt), s.formatTime(b.CancelledAt), b.Reason)
	for st := Scheduled; st <= Cancelled; st++ {
		if b.Counts[st] > 0 {
			s.printf("  %s %d", st, b.Counts[st])
		}
	}
}

func (s *story) showSchedule(name string) {
	c := s.m.Schedule(name)
	if c == nil {
		s.printf("none")
		return
	}
	next := "not known"
	if c.Planned {
		next = s.formatTime(c.NextFire)
	}
	next += formatNonZero(" local", uint64(c.NextLocalTime))
	s.printf("schedule %s version=%d%s paused=%v next=%s after=%s last=%s last_task=%d fired=%d misfires=%d overlaps=%d refused=%d %s", c.Name,
		c.Version, formatNonZero(" maker", c.Maker), c.Paused, next, s.formatTime(c.PlanFrom), s.formatTime(c.LastFire), c.LastTask, c.FiredTotal, c.MisfiresTotal, c.OverlapsTotal,
		c.RefusedTotal, c.LastRefusal)
	if c.App != "" {
		s.printf("  app=%s revision=%s cron=%s dormant_since=%s", c.App, c.Revision, c.Cron, s.formatTime(c.DormantSince))
	}
	for _, r := range c.History {
		if r.Task == 0 {
			s.printf("  %s skipped %s count=%d", s.formatTime(r.FireTime), r.Skipped, r.Count)
		} else {
			s.printf("  %s task %d %s %q", s.formatTime(r.FireTime), r.Task, r.State, r.Error)
		}
	}
}

func (s *story) showQueue(name string) {
	q := s.m.Queue(name)
	if q == nil {
		s.printf("none")
		return
	}
	s.printf("queue %s paused=%v submitted=%d trimmed=%d terminal_bytes=%d oldest_ready=%s unfinished=%d", q.Name, q.Paused,
		q.SubmittedTotal, q.TrimmedTotal, q.TerminalBytes, s.formatTime(q.OldestReadyAt), q.Unfinished())
	for _, k := range s.m.Presence().BlockedKeys(name, 10) {
		s.printf("  key %s: task %d is %s, %d behind it", k.Key, k.First.ID, k.First.State, k.Behind)
	}
	if q.ResumeAt != 0 {
		s.printf("  resumes at %s", s.formatTime(q.ResumeAt))
	}
	if h := q.Hold; h.Until != 0 {
		s.printf("  %s since %s until %s by task %d, wants %d", strings.TrimSpace(h.Key+" held"), s.formatTime(h.Since), s.formatTime(h.Until), h.Task, q.Wanted)
	}
	if q.DeadEvicted > 0 {
		s.printf("dead_evicted=%d last=%s", q.DeadEvicted, s.formatTime(q.DeadEvictedAt))
	}
	if d := s.m.Demand(name, nil); q.HeldBy != NotHeld || int64(min(d.Ready, d.Room)) != q.Counts[Ready] {
		s.printf("  held by %q, %d could start", q.HeldBy, min(d.Ready, d.Room))
	}
	for st := Scheduled; st <= Cancelled; st++ {
		if q.Counts[st] > 0 {
			s.printf("  %s %d", st, q.Counts[st])
		}
	}
	if q.TrimmedBy[TrimAge] != q.TrimmedTotal || q.IdleSince != 0 {
		s.printf("  trimmed by %v %v, idle since %s", trimReasonNames, q.TrimmedBy, s.formatTime(q.IdleSince))
	}
}
