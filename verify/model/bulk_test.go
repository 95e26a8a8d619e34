package model

import (
	"bytes"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The model and the product, which share no code, put each error into the same group of dead tasks.
func TestErrorGroupsAgree(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"no", "attempt timed out", "exit status 3", "row 17 of 4,096", `open "a b": no such file`, "it's gone", "'x' is not 'y'",
		"0x1f is no address", "request 9a3f01c2d4e5b687 failed", "deadbeef is a word", "two  blanks\tand a tab ",
		"id 6ba7b810-9dad-11d1-80b4-00c04fd430c8", "2 of 5 workers acknowledged, 1 failed",
	} {
		m, table := New(), fsm.New()
		for i, c := range []*fsmpb.Command{
			submitCommand("a"),
			{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{Worker: "w", Boot: "b", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "a"}}}}},
			{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: 1}}},
			{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{{Task: 1, Fence: 1, Error: text, Permanent: true}}}}},
		} {
			data := encodeEntry(t, 1, second, c)
			if _, err := m.Apply(uint64(i+1), 1, data); err != nil {
				t.Fatal(err)
			}
			e, err := fsm.DecodeEntry(bytes.Clone(data))
			if err != nil {
				t.Fatal(err)
			}
			table.Apply(uint64(i+1), 1, e)
		}
		for g := range table.DeadGroups(new(fsmpb.RetryDead), 0) {
			if mine := m.errorGroup(m.tasks[1]); mine != g.ID {
				t.Errorf("%q: the product's group is %q, the model has another", text, g.Error)
			}
		}
	}
}

// A queue may get ahead of another by its share, but not by more.
func TestPairDriftsDetectUnfairStarts(t *testing.T) {
	t.Parallel()
	both := map[string]bool{"mail": true, "news": true}
	for name, c := range map[string]struct {
		starts []string
		ready  map[string]bool
		broken bool
	}{
		"by their shares":      {[]string{"mail", "news", "mail", "mail", "mail", "news", "mail"}, both, false},
		"one after the other":  {[]string{"mail", "mail", "mail", "news", "news"}, both, true},
		"one alone":            {[]string{"mail", "mail", "mail", "mail", "mail"}, both, true},
		"one has nothing":      {[]string{"mail", "mail", "mail", "mail", "mail"}, map[string]bool{"mail": true}, false},
		"the other one's turn": {[]string{"news", "mail", "news", "news"}, both, true},
	} {
		t.Run(name, func(t *testing.T) {
			all, broken := make(pairDrifts), false
			for _, queue := range c.starts {
				broken = !all.recordStart([2]string{"mail", "news"}, 3, 1, queue, c.ready["mail"] && c.ready["news"]) || broken
			}
			if broken != c.broken {
				t.Errorf("breach: %t, want %t", broken, c.broken)
			}
		})
	}
}
