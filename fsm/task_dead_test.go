package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestLevel4RegroupsDeadTasks raises the level while a bulk retry refers to a group by its old id.
func TestLevel4RegroupsDeadTasks(t *testing.T) {
	const many = MaxTransitions + 500
	w := newTestMachine(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 500, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue, Weight: 1}}}))
	id := uint64(0)
	kill := func(texts ...string) {
		var specs []*fsmpb.TaskSpec
		var failures []*fsmpb.Failure
		for _, text := range texts {
			id++
			specs = append(specs, &fsmpb.TaskSpec{Queue: DefaultQueue})
			failures = append(failures, &fsmpb.Failure{Task: id, Fence: id, Error: text, Permanent: true})
		}
		w.apply(submitCmd(specs...), assignCmd(1, uint32(len(texts))), failCmd("w/a", failures...))
	}
	groups := func() (out []string) {
		for g := range w.m.DeadGroups(new(fsmpb.RetryDead), 0) {
			out = append(out, fmt.Sprint(g.Count, " ", g.Error))
		}
		slices.Sort(out)
		return out
	}
	kill("cannot read a.csv", "cannot read b.csv")
	for id < many {
		kill(slices.Repeat([]string{"no host db.example"}, 500)...)
	}
	w.do(retryDeadCmd(&fsmpb.RetryDead{Group: GroupID(DefaultQueue, "", "no host db.example")}))
	if got := groups(); len(got) != 3 {
		t.Fatalf("before level 4, and during the retry: got the groups %q, want three", got)
	}
	w.raiseLevel()
	if got, want := groups(), []string{"2 cannot read #"}; !slices.Equal(got, want) {
		t.Errorf("at level 4: got the groups %q, want %q", got, want)
	}
	checkMachine(t, w.m)
}

func TestLevel7SplitsErrorGroupsByStatus(t *testing.T) {
	w := newTestMachine(t)
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(6))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue, Weight: 1}}}))
	for i, text := range []string{"HTTP 404", "HTTP 500", "HTTP 500"} {
		id := uint64(i + 1)
		failure := &fsmpb.Failure{Task: id, Fence: id, Error: text, Permanent: true}
		w.apply(submitCmd(&fsmpb.TaskSpec{Queue: DefaultQueue}), assignCmd(1, 1), failCmd("w/a", failure))
	}
	requireGroups := func(want ...string) {
		t.Helper()
		var got []string
		for g := range w.m.DeadGroups(new(fsmpb.RetryDead), 0) {
			got = append(got, fmt.Sprint(g.Count, " ", g.Error))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("at level %d: got the groups %q, want %q", w.m.level, got, want)
		}
	}
	requireGroups("3 HTTP #")
	w.raiseLevel()
	requireGroups("1 HTTP #, status 404", "2 HTTP #, status 500")
	w.do(retryDeadCmd(&fsmpb.RetryDead{Group: GroupID(DefaultQueue, "", "HTTP #, status 500")}))
	requireGroups("1 HTTP #, status 404")
	checkMachine(t, w.m)
}
