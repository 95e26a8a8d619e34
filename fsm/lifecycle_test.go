package fsm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// lifeTask is the id of the task under test. In the states in which it has started before, its
// first attempt had fence 1 on worker w00, and timed out. The current or latest attempt, if there
// is a second, has fence 2 on worker w01 in session 2.
const lifeTask = 1

// lifeKey is the unique key of lifeTask.
const lifeKey = "life"

// lifeStates are the columns of the table. Each reach function brings lifeTask into that state.
var lifeStates = []struct {
	name, means string
	reach       func(*testMachine)
}{
	{"SCHD", "SCHEDULED, never started", func(w *testMachine) { w.submitLifeTask(&fsmpb.TaskSpec{Delay: Hour}, false) }},
	{"KIDS", "SCHEDULED, waiting for a parent", func(w *testMachine) { w.submitLifeChild() }},
	{"REDY", "READY, never started", func(w *testMachine) { w.submitLifeTask(&fsmpb.TaskSpec{}, false) }},
	{"WAIT", "SCHEDULED, between attempts", func(w *testMachine) { w.submitLifeTask(&fsmpb.TaskSpec{}, true) }},
	{"PARK", "SCHEDULED, parked for a signal", func(w *testMachine) { w.makeLifeRunning(); w.do(lifePark) }},
	{"AGIN", "READY, between attempts", func(w *testMachine) { w.makeLifeReadyAgain() }},
	{"LOST", "READY, its attempt lost with the session", func(w *testMachine) { w.makeLifeRunning(); w.do(expireCmd(2)) }},
	{"RUNS", "RUNNING", func(w *testMachine) { w.makeLifeRunning() }},
	{"OVER", "STOPPING, timed out", func(w *testMachine) { w.makeLifeRunning(); w.advanceUntil(Stopping) }},
	{"HALT", "STOPPING, cancelled", func(w *testMachine) { w.makeLifeRunning(); w.do(cancelCmd("", lifeTask)) }},
	{"DONE", "SUCCEEDED", func(w *testMachine) { w.makeLifeRunning(); w.do(lifeComplete) }},
	{"DEAD", "DEAD", func(w *testMachine) {
		w.makeLifeRunning()
		w.do(failCmd("w01", &fsmpb.Failure{Task: lifeTask, Fence: 2, Permanent: true}))
	}},
	{"CANC", "CANCELLED", func(w *testMachine) { w.makeLifeRunning(); w.do(cancelCmd("", lifeTask)); w.advanceUntil(Cancelled) }},
	{"ORPH", "CANCELLED, since its parent failed", func(w *testMachine) { w.submitLifeChild(); finishLifeParent(false)(w) }},
	{"GONE", "its record trimmed", func(w *testMachine) { w.makeLifeRunning(); w.do(lifeComplete); w.advance(25 * Hour) }},
}

var (
	lifeComplete = completeCmd("w01", &fsmpb.Completion{Task: lifeTask, Fence: 2, Digest: 7})
	lifePark     = parkCmd("w01", lifeTask, 2, &fsmpb.Park{Kind: uint32(StepSignal), Name: "go", Patience: Minute})
	lifeFail     = failCmd("w01", &fsmpb.Failure{Task: lifeTask, Fence: 2})
)

// lifeCommands are the rows of the table. run returns false if the command has no outcome for the
// task. Rows with fenced set apply only to states in which the task has had an attempt.
var lifeCommands = []struct {
	name   string
	only   string // the states to which the row applies; empty means all
	run    func(*testMachine) (Outcome, bool)
	fenced bool
}{
	{name: "assign", run: withoutOutcome(assignCmd(3, 1))},
	{name: "complete", run: withItemOutcome(lifeComplete), fenced: true},
	{name: "complete, other digest", run: withItemOutcome(completeCmd("w01", &fsmpb.Completion{Task: lifeTask, Fence: 2, Digest: 8})), fenced: true},
	{name: "complete, first fence", run: withItemOutcome(completeCmd("w00", &fsmpb.Completion{Task: lifeTask, Fence: 1})), fenced: true},
	{name: "complete, other worker", run: withItemOutcome(completeCmd("w02", &fsmpb.Completion{Task: lifeTask, Fence: 2}))},
	{name: "complete, other boot", run: withItemOutcome(completeCmd("w01/z", &fsmpb.Completion{Task: lifeTask, Fence: 2}))},
	{name: "fail", run: withItemOutcome(lifeFail), fenced: true},
	{name: "fail, last attempt", run: lifeLastFail, only: "RUNS LOST"},
	{name: "fail, permanent", run: withItemOutcome(failCmd("w01", &fsmpb.Failure{Task: lifeTask, Fence: 2, Permanent: true})), fenced: true},
	{name: "fail, snooze", run: withItemOutcome(failCmd("w01", &fsmpb.Failure{Task: lifeTask, Fence: 2, Snooze: true, RetryAfter: Minute})), fenced: true},
	{name: "park", run: withItemOutcome(parkCmd("w01", lifeTask, 2, &fsmpb.Park{Kind: uint32(StepSleep), Name: "nap", Patience: Minute})), fenced: true},
	{name: "step", run: withItemOutcome(stepCmd("w01", &fsmpb.StepDone{Task: lifeTask, Fence: 2, Name: "a"})), fenced: true},
	{name: "signal", run: withCommandOutcome(signalCmd(&fsmpb.Signal{Task: lifeTask, Name: "go"}))},
	{name: "release", run: withItemOutcome(releaseCmd("w01", &fsmpb.Handback{Task: lifeTask, Fence: 2})), fenced: true},
	{name: "release, cannot run", run: withItemOutcome(lifeHandback(HandbackCannotRun)), fenced: true},
	{name: "release, unwell", run: withItemOutcome(lifeHandback(HandbackUnwell)), fenced: true},
	{name: "release, unwell again", run: lifeUnwell, only: "RUNS"},
	{name: "cancel", run: withItemOutcome(cancelCmd("", lifeTask))},
	{name: "kill", run: withItemOutcome(killCmd("", lifeTask))},
	{name: "retry", run: withItemOutcome(retryCmd(lifeTask))},
	{name: "retry, at once", run: withItemOutcome(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{lifeTask}, AtOnce: true}}}), only: "DEAD CANC ORPH"},
	{name: "retry of its parent", run: withoutOutcome(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{2}}}}), only: "ORPH"},
	{name: "same, and dependents", run: withoutOutcome(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{2}, Dependents: true}}}), only: "ORPH"},
	{name: "replace", run: withItemOutcome(submitCmd(&fsmpb.TaskSpec{UniqueKey: lifeKey, Replace: true, Delay: Hour}))},
	{name: "update, later", run: withItemOutcome(changeCmd(&fsmpb.Change{Delay: new(int64(Hour))}, lifeTask))},
	{name: "update, run now", run: withItemOutcome(changeCmd(&fsmpb.Change{Delay: new(int64(0))}, lifeTask))},
	{name: "sweep", run: withoutOutcome(sweepCmd(&fsmpb.Sweep{}))},
	{name: "delete", run: withItemOutcome(deleteCmd(lifeTask))},
	{name: "session expires", run: withoutOutcome(expireCmd(2))},
	{name: "draining one expires", run: lifeExpireDraining},
	{name: "session closes", run: withoutOutcome(closeCmd(2))},
	{name: "worker taken over", run: withoutOutcome(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "b", Takeover: true}))},
	{name: "attach, fence listed", run: withoutOutcome(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Held: []uint64{2}}))},
	{name: "attach, not listed", run: withoutOutcome(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a"}))},
	{name: "its time comes", run: lifeTick},
	{name: "parent succeeds", run: finishLifeParent(true), only: "KIDS"},
	{name: "parent fails", run: finishLifeParent(false), only: "KIDS"},
	{name: "expires_in passes", run: lifeExpiry, only: "SCHD KIDS REDY RUNS"},
}

// withoutOutcome returns a row's run function for a command that has no outcome per task.
func withoutOutcome(c *fsmpb.Command) func(*testMachine) (Outcome, bool) {
	return func(w *testMachine) (Outcome, bool) { w.do(c); return OutcomeNone, false }
}

func withItemOutcome(c *fsmpb.Command) func(*testMachine) (Outcome, bool) {
	return func(w *testMachine) (Outcome, bool) { return w.do(c).Outcomes[0], true }
}

func withCommandOutcome(c *fsmpb.Command) func(*testMachine) (Outcome, bool) {
	return func(w *testMachine) (Outcome, bool) { return w.do(c).Outcome, true }
}

// lifeTick advances the clock to the next due time that changes the task.
func lifeTick(w *testMachine) (Outcome, bool) {
	before, _ := w.m.Task(lifeTask)
	for range 10 {
		due := w.m.NextDue()
		if due == 0 {
			break
		}
		w.advance(due - w.now)
		if after, _ := w.m.Task(lifeTask); after != before {
			break
		}
	}
	return OutcomeNone, false
}

// submitLifeChild submits lifeTask together with a parent, which gets id 2.
func (w *testMachine) submitLifeChild() {
	w.submitLifeTask(nil, false)
	w.do(submitBatchCmd(&fsmpb.BatchSpec{}, &fsmpb.TaskSpec{AfterItems: []uint32{1}, UniqueKey: lifeKey}, &fsmpb.TaskSpec{}))
}

// finishLifeParent returns a row's run function that makes the parent succeed or fail.
func finishLifeParent(succeed bool) func(*testMachine) (Outcome, bool) {
	return func(w *testMachine) (Outcome, bool) {
		w.do(assignCmd(1, 1))
		if succeed {
			w.do(completeCmd("w00", &fsmpb.Completion{Task: 2, Fence: 1}))
		} else {
			w.do(failCmd("w00", &fsmpb.Failure{Task: 2, Fence: 1, Permanent: true}))
		}
		return OutcomeNone, false
	}
}

// lifeLastFail reports a failure of the task's last permitted attempt.
func lifeLastFail(w *testMachine) (Outcome, bool) {
	for t := range w.m.TasksBefore(0) {
		last, options := *t, *t.Options
		options.MaxAttempts = t.Failures + 1
		last.Options = &options
		last.RehashSubmitted()
		w.m.recordHashSum += last.Hash() - t.Hash()
		w.m.put(w.m.queueStates[t.Queue], t, &last)
	}
	return w.do(lifeFail).Outcomes[0], true
}

func lifeHandback(reason HandbackReason) *fsmpb.Command {
	return releaseCmd("w01", &fsmpb.Handback{Task: lifeTask, Fence: 2, Reason: uint32(reason)})
}

// lifeUnwell hands the task back until that counts as a failure.
func lifeUnwell(w *testMachine) (o Outcome, _ bool) {
	for i := range uint64(MaxUnwell + 1) {
		o = w.do(releaseCmd("w01", &fsmpb.Handback{Task: lifeTask, Fence: 2 + i, Reason: uint32(HandbackUnwell)})).Outcomes[0]
		if i < MaxUnwell {
			w.do(assignCmd(2, 1))
		}
	}
	return o, true
}

// lifeExpireDraining expires the session after its process has announced that it is draining.
func lifeExpireDraining(w *testMachine) (Outcome, bool) {
	w.raiseLevel()
	w.do(updateCmd(&fsmpb.UpdateSession{Session: 2, Draining: true}))
	w.do(expireCmd(2))
	return OutcomeNone, false
}

// lifeExpiry gives the task an expires_in and lets it pass.
func lifeExpiry(w *testMachine) (Outcome, bool) {
	for t := range w.m.TasksBefore(0) {
		late := *t
		late.ExpiresAt = w.now + 1
		w.m.put(w.m.queueStates[t.Queue], t, &late)
	}
	w.now++
	w.do(tickCmd())
	return OutcomeNone, false
}

// submitLifeTask opens three sessions and submits spec as lifeTask, unless spec is nil. If attempt
// is set, it lets the task's first attempt time out.
func (w *testMachine) submitLifeTask(spec *fsmpb.TaskSpec, attempt bool) {
	if spec != nil {
		spec.UniqueKey = lifeKey
		spec.MaxAttempts = proto.Uint32(9)
		spec.Timeout = proto.Int64(10 * Minute)
		spec.Retain = proto.Int64(Hour)
	}
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w00", Boot: "a", Steps: true}))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true}))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w02", Boot: "a", Steps: true}))
	if spec != nil {
		w.do(submitCmd(spec))
	}
	if attempt {
		w.do(assignCmd(1, 1))
		w.advanceUntil(Scheduled)
	}
}

func (w *testMachine) makeLifeReadyAgain() {
	w.submitLifeTask(&fsmpb.TaskSpec{}, true)
	w.advanceUntil(Ready)
}

func (w *testMachine) makeLifeRunning() {
	w.makeLifeReadyAgain()
	w.do(assignCmd(2, 1))
}

// advanceUntil advances the clock until lifeTask is in state s.
func (w *testMachine) advanceUntil(s State) {
	for w.task(lifeTask).State != s {
		w.advance(w.m.NextDue() - w.now)
	}
}

// lifeState returns the name of the column that matches the current state of lifeTask.
func lifeState(m *Machine) string {
	t, _ := m.Task(lifeTask)
	switch {
	case t == nil:
		return "GONE"
	case t.State == Ready && t.Redeemable:
		return "LOST"
	case t.State == Stopping && t.StopCause == CauseCancelled:
		return "HALT"
	case t.Steps().BlockingWait() != nil:
		return "PARK"
	case t.IsBlocked():
		return "KIDS"
	case WasCancelledWithParent(t):
		return "ORPH"
	case t.Attempts == 0 && !t.State.Terminal():
		return [...]string{Scheduled: "SCHD", Ready: "REDY"}[t.State]
	}
	return [...]string{
		Scheduled: "WAIT", Ready: "AGIN", Running: "RUNS", Stopping: "OVER", Succeeded: "DONE", Dead: "DEAD", Cancelled: "CANC",
	}[t.State]
}

var lifeOutcomes = map[Outcome]string{
	Accepted: "ok", Duplicate: "dup", Conflict: "conf", StaleTimedOut: "late", StaleReassigned: "other",
	AlreadyTerminal: "term", TaskCancelled: "canc", Forgotten: "forg", UnknownTask: "unkn", NotTerminal: "not",
	ParentFailed: "par", NotWaiting: "runs", Replaced: "repl", Existing: "has", NotChangeable: "no",
}

// lifecycleTable generates the table at the top of lifecycle.go by running each command in each
// state.
func lifecycleTable(tb reporter) string {
	var b strings.Builder
	b.WriteString("// State × command, regenerated by TestLifecycleTable: the outcome (where the\n" +
		"// command has one per task) and the state after it (where it changes).\n//\n")
	for _, s := range lifeStates {
		fmt.Fprintf(&b, "//\t%s  %s\n", s.name, s.means)
	}
	b.WriteString("//\n//\tok ACCEPTED  dup DUPLICATE  conf CONFLICT  late STALE_TIMED_OUT  other STALE_REASSIGNED\n" +
		"//\tterm ALREADY_TERMINAL  canc TASK_CANCELLED  forg FORGOTTEN  unkn UNKNOWN_TASK  not NOT_TERMINAL\n" +
		"//\tpar PARENT_FAILED  runs NOT_WAITING  repl REPLACED  has EXISTING  no NOT_CHANGEABLE\n//\n")
	fmt.Fprintf(&b, "//\t%-23s", "")
	for _, s := range lifeStates {
		fmt.Fprintf(&b, "%-10s", s.name)
	}
	trimLine(&b)
	for _, c := range lifeCommands {
		fmt.Fprintf(&b, "//\t%-23s", c.name)
		for _, s := range lifeStates {
			cell := " "
			never := s.name == "SCHD" || s.name == "KIDS" || s.name == "REDY" || s.name == "ORPH"
			if (c.only == "" || strings.Contains(c.only, s.name)) && (!c.fenced || !never) {
				w := newTestMachine(tb)
				w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(Level))
				s.reach(w)
				cell = lifeCell(w, s.name, c.run)
				checkMachine(tb, w.m)
			}
			fmt.Fprintf(&b, "%-10s", cell)
		}
		trimLine(&b)
	}
	return b.String()
}

func lifeCell(w *testMachine, before string, run func(*testMachine) (Outcome, bool)) string {
	if now := lifeState(w.m); now != before {
		w.Fatalf("reached %s instead of %s", now, before)
	}
	o, has := run(w)
	cell := "·"
	if has {
		cell = lifeOutcomes[o]
	}
	if after := lifeState(w.m); after != before {
		cell = strings.TrimPrefix(cell, "·") + ">" + after
	}
	return cell
}

// trimLine ends a line without trailing blanks.
func trimLine(b *strings.Builder) {
	s := strings.TrimRight(b.String(), " ")
	b.Reset()
	b.WriteString(s + "\n")
}

// TestLifecycleTable drives a machine into every state, applies every command
// and compares what happened with the comment that opens lifecycle.go.
func TestLifecycleTable(t *testing.T) {
	const file, head, foot = "lifecycle.go", "// TABLE\n", "// END\n"
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(b), head)
	old, after, ok2 := strings.Cut(rest, foot)
	if !ok || !ok2 {
		t.Fatalf("%s has no table between %q and %q", file, head, foot)
	}
	now := lifecycleTable(t)
	if *update {
		if err := os.WriteFile(file, []byte(before+head+now+foot+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := gocmp.Diff(old, now); diff != "" {
		t.Errorf("%s says otherwise (-comment +behaviour; -update rewrites it):\n%s", file, diff)
	}
}
