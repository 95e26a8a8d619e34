package rpc

import (
	"fmt"
	"io/fs"
	"os/exec"
	"syscall"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The cases are the texts that the SDKs of feature level 1 produce, and similar texts that must not
// match.
func TestIsCannotRunMatchesOldWorkerTexts(t *testing.T) {
	start := func(path string, err error) error {
		return fmt.Errorf("start %s: %w", "ls", &fs.PathError{Op: "fork/exec", Path: path, Err: err})
	}
	for _, c := range []struct {
		text      string
		permanent bool
		want      bool
	}{
		{fmt.Sprintf("no handler for kind %q at worker %s", `a "b"`, "w1"), false, true},
		{fmt.Sprintf("no handler for kind %q at worker %s", "", "host-1.x:7"), false, true},
		{fmt.Sprintf("program %.64q is not allowed at this worker", "rm"), true, true},
		{fmt.Sprintf("program %.64q: %v", "lz", exec.ErrNotFound), true, true},
		{fmt.Sprintf("program %.64q: %v", "/bin/lz", syscall.ENOENT), true, true},
		{fmt.Sprintf("program %.64q: %s is not executable", "/bin/x", "/bin/x"), true, true},
		{start("/bin/ls", syscall.ENOENT).Error(), true, true},
		{start("/bin/ls", syscall.ENOEXEC).Error(), true, true},

		{"no handler for kind \"a\" at worker w1", true, false},
		{"no handler for kind \"a\" at worker w1: and more", false, false},
		{"my program has no handler for kind \"a\" at worker w1", false, false},
		{"program \"rm\" is not allowed at this worker", false, false},
		{"program \"a/b\": want a name or an absolute path, not a relative one", true, false},
		{start("/bin/ls", syscall.E2BIG).Error(), true, false},
		{"start ls: fork/exec /bin/ls: resource temporarily unavailable", false, false},
		{"", false, false},
	} {
		f := &taskraftv1.Failure{Error: c.text, Permanent: c.permanent}
		if got := isCannotRun(f); got != c.want {
			t.Errorf("%s: counts as a refusal %v, want %v", c.text, got, c.want)
		}
		f.Result = []byte("x")
		if isCannotRun(f) {
			t.Errorf("%s: it ran, since it has a result", c.text)
		}
		f.Result, f.RetryAfter = nil, durationpb.New(1)
		if isCannotRun(f) {
			t.Errorf("%s: its handler asks for a pause", c.text)
		}
	}
}

// The log of feature level 1 cannot store the reason of a release, so there a release with a reason
// becomes a failure.
func TestReleaseWithReasonAtEachLevel(t *testing.T) {
	s := &Server{cfg: DefaultConfig()}
	task := &fsm.Task{ID: 7, Options: &fsm.Options{Kind: fsm.KindCommand}, Payload: []byte(`{"argv":["ls","-l"]}`)}
	cannot := &taskraftv1.Handback{Task: 7, Fence: 9, Reason: taskraftv1.HandbackReason_CANNOT_RUN, Detail: "no ls"}
	if end, err := s.parseReleaseAtFeatureLevel(1, task, cannot); err != nil || end.release != nil || end.failure.GetError() != "no ls" || end.failure.GetFence() != 9 {
		t.Errorf("at level 1: %+v, %v", end, err)
	}
	end, err := s.parseReleaseAtFeatureLevel(2, task, cannot)
	if err != nil || end.failure != nil || end.release.GetReason() != uint32(fsm.HandbackCannotRun) || end.release.GetProgram() != "ls" || end.release.GetDetail() != "no ls" {
		t.Errorf("at level 2: %+v, %v", end, err)
	}
	newer := &taskraftv1.Handback{Task: 7, Fence: 9, Reason: 99}
	if end, err := s.parseReleaseAtFeatureLevel(2, task, newer); err != nil || end.release == nil || end.release.GetReason() != 0 {
		t.Errorf("a reason of a newer version: %+v, %v", end, err)
	}
	refusal := &taskraftv1.Failure{Task: 7, Fence: 9, Error: `program "ls" is not allowed at this worker`, Permanent: true}
	if end, err := s.parseFailureAtFeatureLevel(1, task, refusal); err != nil || !end.failure.GetPermanent() {
		t.Errorf("a released worker's refusal at level 1: %+v, %v", end, err)
	}
	if end, err := s.parseFailureAtFeatureLevel(2, task, refusal); err != nil || end.release.GetReason() != uint32(fsm.HandbackCannotRun) || end.release.GetFence() != 9 {
		t.Errorf("a released worker's refusal at level 2: %+v, %v", end, err)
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
