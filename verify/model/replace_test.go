package model

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A thousand submits with one unique key within ten seconds create one task. It becomes due a
// second after the last submit, and has that submit's payload.
func TestBurstOfSubmitsIsDebounced(t *testing.T) {
	const submits, every = 1000, second / 100
	m := New()
	now := second
	for n := range submits {
		now += every
		spec := &fsmpb.TaskSpec{Queue: "a", UniqueKey: "k", Replace: true, Delay: second, AtLatest: minute, Payload: fmt.Append(nil, n+1)}
		done, err := m.Apply(uint64(1+n), 1, encodeEntry(t, 1, now, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}))
		if err != nil {
			t.Fatal(err)
		}
		want := "REPLACED"
		if n == 0 {
			want = "ACCEPTED"
		}
		if r := done.Results[0]; r.Outcomes[0] != want || r.IDs[0] != 1 {
			t.Fatalf("submit %d: %s, task %d, want %s", n+1, r.Outcomes[0], r.IDs[0], want)
		}
	}
	task, _ := m.Task(1)
	if len(m.Tasks()) != 1 || task.Payload != "1000" || task.Eligible != now+second || task.State != Scheduled {
		t.Errorf("%d tasks, the first is %+v", len(m.Tasks()), task)
	}
}
