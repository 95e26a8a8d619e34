package taskwait

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The program output in a task's record is printed as text, with a notice about any missing part.
// The JSON around it is not printed.
func TestPrintRecordedResult(t *testing.T) {
	result := func(fields string) []byte {
		return []byte(`{"exit_code":1,"signal":"",` + fields + `,"duration_ms":12}`)
	}
	ended := func(cause string, fence uint64) *taskraftv1.EndedAttempt {
		return &taskraftv1.EndedAttempt{Cause: cause, Fence: fence}
	}
	long := result(`"stdout":"` + strings.Repeat(`línea\n`, 1000) + `","stderr":"err"`)
	text := bytes.Index(long, []byte("línea"))
	cut := func(n int) *taskraftv1.Task {
		return &taskraftv1.Task{
			Ended:      []*taskraftv1.EndedAttempt{ended("timed_out", 4)},
			Superseded: []*taskraftv1.Superseded{{Fence: 4, Result: long[:n], Truncated: true}},
		}
	}
	for name, tt := range map[string]struct {
		task     *taskraftv1.Task
		out, err string
	}{
		"both streams": {&taskraftv1.Task{Result: result(`"stdout":"a\n","stderr":"b\n"`)}, "a\n", "b\n"},
		"an end of much": {
			&taskraftv1.Task{Result: result(`"stdout":"a","stderr":"b","stdout_truncated":true,"stdout_dropped":77`)},
			"a", "taskraft: 77 bytes before this are lost\nb",
		},
		"of a worker that does not count": {
			&taskraftv1.Task{Result: result(`"stdout":"a","stderr":"b","stderr_truncated":true`)},
			"a", "taskraft: the output before this is lost\nb",
		},
		"bytes that are no text": {&taskraftv1.Task{Result: result(`"stdout":"K�ln","stderr":"","stdout_bytes":"S/ZsbgoA"`)}, "K\xf6ln\n\x00", ""},
		"an earlier attempt failed, the last one took too long": {
			&taskraftv1.Task{
				Result: result(`"stdout":"first","stderr":""`), Ended: []*taskraftv1.EndedAttempt{ended("failed", 3), ended("timed_out", 4)},
				Superseded: []*taskraftv1.Superseded{{Fence: 4, Result: result(`"stdout":"second","stderr":""`)}},
			},
			"second", "",
		},
		"a late result of an earlier attempt": {
			&taskraftv1.Task{
				Result: result(`"stdout":"last","stderr":""`), Ended: []*taskraftv1.EndedAttempt{ended("timed_out", 4), ended("completed", 5)},
				Superseded: []*taskraftv1.Superseded{{Fence: 4, Result: result(`"stdout":"late","stderr":""`)}},
			},
			"last", "",
		},
		"cut in a text":      {cut(text + 7*8 + 3), strings.Repeat("línea\n", 7) + "lí", "\ntaskraft: the output after this is lost\n"},
		"cut in a character": {cut(text + 2), "l", "\ntaskraft: the output after this is lost\n"},
		"cut in an escape":   {cut(text + 7), "línea", "\ntaskraft: the output after this is lost\n"},
		"cut behind a text":  {cut(len(long) - 8), strings.Repeat("línea\n", 1000), "err\ntaskraft: the output after this is lost\n"},
		"nothing":            {&taskraftv1.Task{}, "", ""},
		"something else":     {&taskraftv1.Task{Result: []byte("plain")}, "plain", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var out, errOut bytes.Buffer
			a := &app.App{Out: &out, Err: &errOut}
			tt.task.Spec = &taskraftv1.TaskSpec{Kind: taskarg.ProgramKind}
			if err := printRecordedResult(a, tt.task); err != nil {
				t.Fatal(err)
			}
			if out.String() != tt.out || errOut.String() != tt.err {
				t.Errorf("got %.80q and %q, want %.80q and %q", out.String(), errOut.String(), tt.out, tt.err)
			}
		})
	}
}

// A truncated result can be parsed wherever it was cut, provided that the output had started.
func TestParseTruncatedProgramResult(t *testing.T) {
	complete, err := json.Marshal(map[string]any{"exit_code": 1, "stderr": "é\u2028\"\\ \x1b", "stdout": "日本\n", "truncated": false})
	if err != nil {
		t.Fatal(err)
	}
	for n := bytes.Index(complete, []byte(`"stderr":"`)) + len(`"stderr":"`); n <= len(complete); n++ {
		r := parseProgramResult(complete[:n])
		if r == nil || !strings.HasPrefix("é\u2028\"\\ \x1b", strings.TrimRight(r.Stderr, "\ufffd")) {
			t.Errorf("cut at %d: %q gives %+v", n, complete[:n], r)
		}
	}
}

// A binary result is only described on a terminal. It is written to a file, or with --raw.
func TestBinaryResults(t *testing.T) {
	task := &taskraftv1.Task{Spec: &taskraftv1.TaskSpec{Kind: "render"}, Result: []byte("\x89PNG\r\n\x1a\n"), ResultContentType: "image/png"}
	for name, tt := range map[string]struct {
		screen, raw bool
		want        string
	}{
		"a file":     {false, false, "\x89PNG\r\n\x1a\n"},
		"a terminal": {true, false, ""},
		"--raw":      {true, true, "\x89PNG\r\n\x1a\n"},
	} {
		var out, errOut bytes.Buffer
		a := &app.App{Out: &out, Err: &errOut, Raw: tt.raw}
		if tt.screen {
			a.Out = show.NewScreen(&out, func() int { return 80 })
		}
		if err := printRecordedResult(a, task); err != nil || out.String() != tt.want || (tt.want == "") != strings.Contains(errOut.String(), "8 bytes image/png") {
			t.Errorf("%s: got %q and %q, %v", name, out.String(), errOut.String(), err)
		}
	}
}
