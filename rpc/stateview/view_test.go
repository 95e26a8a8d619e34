package stateview

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
)

// The lists that use indexes match the result of checking the permissions of every record.
func TestListsMatchPermissions(t *testing.T) {
	queues := []string{"a", "a-b", "a.x", "a.x.y", "a.z", "b", "c", "c.x"}
	var specs []*fsmpb.TaskSpec
	for _, q := range slices.Repeat(queues, 2*maxSkippedTasks) {
		specs = append(specs, &fsmpb.TaskSpec{Queue: q, Payload: []byte("secret")})
	}
	m := fsm.New()
	m.Apply(1, 1, &fsm.Entry{Level: 1, Term: 1, Now: 1, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs[:1000]}}},
	}})
	for _, grants := range [][]string{
		{"watch"}, {"submit"}, {"watch:a"}, {"watch:a*,a.x"}, {"watch:a,a.*", "read:a.x*,c"}, {"read:c*", "watch:c", "submit", "work:b"}, {"read:missing"},
	} {
		r, err := rights.Parse(grants)
		if err != nil {
			t.Fatal(err)
		}
		v := View{m: m, scope: For(&auth.Caller{Token: &fsm.Token{Rights: r}}, rights.Watch)}
		var names []string
		for q := range v.Queues() {
			names = append(names, q.Name)
		}
		if want := slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return !r.May(rights.Watch, q) }); !slices.Equal(names, want) {
			t.Errorf("%v: got the queues %v, want %v", grants, names, want)
		}
		for _, f := range []*fsmpb.TaskFilter{{}, {Queue: "a.x"}, {First: 990}} {
			var got, want []uint64
			for task := range m.Find(f, 0) {
				if r.May(rights.Watch, task.Queue) {
					want = append(want, task.ID)
				}
			}
			for task := range v.Find(f, 0) {
				got = append(got, task.ID)
				if (task.Payload != nil) != r.May(rights.Read, task.Queue) {
					t.Fatalf("%v: a task in %s has the payload %q", grants, task.Queue, task.Payload)
				}
			}
			if !slices.Equal(got, want) || v.Count(f) != len(want) {
				t.Errorf("%v, filter %v: counted %d and found %v, want %v", grants, f, v.Count(f), got, want)
			}
		}
	}
	if got := slices.Collect(View{m: m, scope: For(nil, rights.Watch)}.TasksBefore(0)); len(got) > 0 {
		t.Errorf("a caller that has not authenticated found %d tasks", len(got))
	}
}
