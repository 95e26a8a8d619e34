package worker

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"testing"
)

func TestReleaseErrors(t *testing.T) {
	cause := &fs.PathError{Op: "open", Path: "model", Err: syscall.EMFILE}
	for _, tt := range []struct {
		name              string
		err               error
		cannotRun, unwell bool
	}{
		{"neither", cause, false, false},
		{"cannot run", CannotRun(cause), true, false},
		{"unwell", Unwell(cause), false, true},
		{"wrapped", fmt.Errorf("convert: %w", Unwell(cause)), false, true},
		{"joined", errors.Join(errors.New("cleanup"), CannotRun(cause)), true, false},
	} {
		if IsCannotRun(tt.err) != tt.cannotRun || IsUnwell(tt.err) != tt.unwell {
			t.Errorf("%s: cannot run %v, unwell %v", tt.name, IsCannotRun(tt.err), IsUnwell(tt.err))
		}
		if _, ok := errors.AsType[*fs.PathError](tt.err); !ok || !errors.Is(tt.err, syscall.EMFILE) {
			t.Errorf("%s: the cause is lost", tt.name)
		}
	}
	for name, err := range map[string]error{
		"CannotRun": CannotRun(nil), "Unwell": Unwell(nil), "Outage": Outage(nil), "Elsewhere": Elsewhere(nil), "RetryAfter": RetryAfter(nil, 0),
	} {
		if want := "the handler called worker." + name + " with a nil error"; err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// A worker's attach lists the kinds and commands that it can run, unless it can run everything.
func TestAttachListsKindsAndPrograms(t *testing.T) {
	handlers := map[string]Handler{"b": echoHandler, "a": echoHandler}
	for _, tt := range []struct {
		name            string
		cfg             Config
		kinds, programs []string
	}{
		{"handlers", Config{Handlers: handlers}, []string{"a", "b"}, nil},
		{"default", Config{Handlers: handlers, Default: echoHandler}, nil, nil},
		{"programs", Config{Handlers: map[string]Handler{"command": echoHandler}, Programs: []string{"ffmpeg"}}, []string{"command"}, []string{"ffmpeg"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ms := newFakeMasters(t, 1)
			r := startWorker(t, ms, tt.cfg)
			sv := ms.accept()
			if a := sv.attach; !slices.Equal(a.GetKinds(), tt.kinds) || !slices.Equal(a.GetPrograms(), tt.programs) {
				t.Errorf("attached with kinds %q, programs %q", a.GetKinds(), a.GetPrograms())
			}
			r.stopCleanly(sv)
		})
	}
}
