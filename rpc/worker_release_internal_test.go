package rpc

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestReleaseWithReason(t *testing.T) {
	task := &fsm.Task{ID: 7, Options: &fsm.Options{Kind: fsm.KindCommand}, Payload: []byte(`{"argv":["ls","-l"]}`)}
	got := parseRelease(task, &taskraftv1.Handback{Task: 7, Fence: 9, Reason: taskraftv1.HandbackReason_CANNOT_RUN, Detail: "no ls"})
	if got.GetReason() != uint32(fsm.HandbackCannotRun) || got.GetProgram() != "ls" || got.GetDetail() != "no ls" {
		t.Errorf("got %v", got)
	}
	if got := parseRelease(task, &taskraftv1.Handback{Task: 7, Fence: 9, Reason: 99}); got.GetFence() != 9 || got.GetReason() != 0 {
		t.Errorf("a reason of a newer version: got %v", got)
	}
}

func TestCommandProgram(t *testing.T) {
	for _, c := range []struct{ kind, contentType, payload, want string }{
		{"command", "application/json", `{"argv":["ls","-l"],"dir":"/"}`, "ls"},
		{"command", "", `{"argv":["/bin/ls"]}`, "/bin/ls"},
		{"mail", "application/json", `{"argv":["ls"]}`, ""},
		{"command", "text/plain", `{"argv":["ls"]}`, ""},
		{"command", "application/json", `{"argv":[]}`, ""},
		{"command", "application/json", `{"argv":7}`, ""},
		{"command", "application/json", "ls", ""},
	} {
		if got := commandProgram(c.kind, c.contentType, []byte(c.payload)); got != c.want {
			t.Errorf("%s %s %s: got %q, want %q", c.kind, c.contentType, c.payload, got, c.want)
		}
	}
}
