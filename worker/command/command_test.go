//go:build unix

package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/goleak"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

type env = cmdpayload.Env

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 20 * time.Second

func newTestRunner(t *testing.T, allow ...string) *runner {
	t.Helper()
	r, err := newRunner(Config{Allow: allow, Grace: 50 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	r.allow.missingTimeout = 0
	return r
}

// runPayload runs a payload, given as JSON text or as a value, and decodes the result.
func runPayload(t *testing.T, ctx context.Context, r *runner, p any) (commandResult, error) {
	t.Helper()
	data, ok := p.(string)
	if !ok {
		b, err := json.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		data = string(b)
	}
	res, err := r.handle(ctx, &worker.Task{ID: 7, Fence: testFence, Attempt: 2, Worker: "w1", Payload: []byte(data)})
	var out commandResult
	if res.Data != nil {
		if jsonErr := json.Unmarshal(res.Data, &out); jsonErr != nil {
			t.Fatalf("result %q: %v", res.Data, jsonErr)
		}
		if len(res.Data) > defaultMaxResult || res.ContentType != "application/json" {
			t.Fatalf("result of %d bytes, %s", len(res.Data), res.ContentType)
		}
	}
	return out, err
}

// testFence is unique to this test process.
var testFence = uint64(os.Getpid())<<32 | uint64(time.Now().UnixNano()&0xffffffff)

func sh(script string) payload { return payload{Argv: []string{"/bin/sh", "-c", script}} }

func isPermanent(err error) bool { return worker.IsPermanent(err) }

// isAlive reports whether a process exists and is not a zombie.
func isAlive(pid int) bool {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(rest, "Z")
}

// eventually waits until cond holds.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(testTimeout)
	for !cond() {
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("not in time: %s", what)
		}
	}
}

// pidsIn returns the process ids in a file.
func pidsIn(t *testing.T, file string) (pids []int) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for field := range strings.FieldsSeq(string(data)) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	return pids
}

func wantDead(t *testing.T, pidFile string) {
	t.Helper()
	for _, pid := range pidsIn(t, pidFile) {
		wantExited(t, pid)
	}
}

func wantExited(t *testing.T, pid int) {
	t.Helper()
	defer func() {
		if isAlive(pid) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}()
	eventually(t, fmt.Sprintf("process %d has ended", pid), func() bool { return !isAlive(pid) })
}

func writeScript(t *testing.T, name, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestResult(t *testing.T) {
	r := newTestRunner(t, "*")
	dir := t.TempDir()
	p := sh(`cat; echo out; echo err >&2; pwd; echo $LEVEL $TASKRAFT_TASK $TASKRAFT_FENCE $TASKRAFT_ATTEMPT $TASKRAFT_WORKER`)
	p.Stdin = "in\n"
	p.Dir = dir
	p.Env = env{"LEVEL": "9"}
	got, err := runPayload(t, t.Context(), r, p)
	if err != nil {
		t.Fatal(err)
	}
	got.DurationMS = 0
	want := commandResult{Stdout: fmt.Sprintf("in\nout\n%s\n9 7 %d 2 w1\n", dir, testFence), Stderr: "err\n"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatal(diff)
	}
}

// The command of a traced task gets the task's trace context, and never the worker's.
func TestTraceInTheEnvironment(t *testing.T) {
	r := newTestRunner(t, "/bin/sh")
	const script = `echo "${TRACEPARENT-none} ${TRACESTATE-none}"`
	t.Setenv("TRACEPARENT", "the worker's own")
	sc := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{15: 7}, SpanID: trace.SpanID{7: 9}, TraceFlags: trace.FlagsSampled})
	for want, ctx := range map[string]context.Context{
		"none none\n": t.Context(),
		"00-00000000000000000000000000000007-0000000000000009-01 \n": trace.ContextWithSpanContext(t.Context(), sc),
	} {
		if res, err := runPayload(t, ctx, r, sh(script)); err != nil || res.Stdout != want {
			t.Errorf("got %q %v, want %q", res.Stdout, err, want)
		}
	}
}

// A program that is missing, unsafe or not allowed is rejected at startup or when a task names it.
func TestUnrunnablePrograms(t *testing.T) {
	const ok = "#!/bin/sh\necho ran\n"
	good := writeScript(t, "good", ok, 0o755)
	atStart := []struct{ name, allow, want string }{
		{"missing", "no-such-program", "executable file not found"},
		{"missing path", "/no/such/program", "no such file"},
		{"relative path", "./good", "relative"},
		{"relative path in a folder", "bin/good", "relative"},
		{"world-writable", writeScript(t, "open", ok, 0o757), "writable by everybody"},
		{"not executable", writeScript(t, "plain", ok, 0o644), "not executable"},
		{"directory", t.TempDir(), "directory"},
		{"device", "/dev/null", "not a regular file"},
		{"empty", "", "empty"},
	}
	for _, tt := range atStart {
		t.Run(tt.name, func(t *testing.T) {
			_, err := New(Config{Allow: []string{good, tt.allow}})
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), tt.allow) {
				t.Fatalf("got %v, want %q", err, tt.want)
			}
			// If every program is allowed, the task goes to another worker, or fails permanently if
			// the name is invalid on every machine.
			_, err = runPayload(t, t.Context(), newTestRunner(t, "*"), payload{Argv: []string{tt.allow}})
			if bad := checkProgramName(tt.allow) != nil; isPermanent(err) != bad || worker.IsCannotRun(err) == bad {
				t.Fatalf("got %v", err)
			}
		})
	}
	t.Run("all at once", func(t *testing.T) {
		_, err := New(Config{Allow: []string{"no-such-1", "no-such-2"}})
		if err == nil || !strings.Contains(err.Error(), "no-such-1") || !strings.Contains(err.Error(), "no-such-2") {
			t.Fatalf("got %v", err)
		}
	})
	t.Run("nothing", func(t *testing.T) {
		if _, err := New(Config{}); err == nil {
			t.Fatal("accepted")
		}
	})
	atTask := []struct{ name, program, want string }{
		{"not allowed", "/bin/sh", "/bin/sh"},
		{"not allowed by name", "sh", "sh"},
		{"no shebang", writeScript(t, "bare", "echo ran\n", 0o755), "no #! line"},
		{"wrong format", writeScript(t, "elf", "\x7fELF\x01\x01\x01junk", 0o755), "exec format error"},
		{"no interpreter", writeScript(t, "lost", "#!/no/such/interpreter\n", 0o755), `interpreter "/no/such/interpreter" does not exist`},
	}
	r := newTestRunner(t, good, atTask[2].program, atTask[3].program, atTask[4].program, "echo")
	for _, tt := range atTask {
		t.Run(tt.name, func(t *testing.T) {
			_, err := runPayload(t, t.Context(), r, payload{Argv: []string{tt.program}})
			if !worker.IsCannotRun(err) || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), tt.program) {
				t.Fatalf("got %v, want %q, at this worker", err, tt.want)
			}
		})
	}
	t.Run("allowed", func(t *testing.T) {
		for _, program := range []string{good, "echo"} {
			if _, err := runPayload(t, t.Context(), r, payload{Argv: []string{program}}); err != nil {
				t.Fatal(err)
			}
		}
	})
	t.Run("gone since", func(t *testing.T) {
		if err := os.Remove(good); err != nil {
			t.Fatal(err)
		}
		if _, err := runPayload(t, t.Context(), r, payload{Argv: []string{good}}); !worker.IsCannotRun(err) {
			t.Fatalf("got %v", err)
		}
	})
}

// Arguments reach the program byte for byte, because no shell interprets them.
func TestArgumentsAreNotInterpreted(t *testing.T) {
	injected := filepath.Join(t.TempDir(), "injected")
	args := []string{
		"; touch " + injected, "$(touch " + injected + ")", "`touch " + injected + "`", "| touch " + injected, "&& touch " + injected,
		"> " + injected, "$HOME", "*", "~", "a b", "", "\\", "'", "\"", "\n", "-rf", "--", "%s%n", "é\u202e", "{a,b}", "!!",
	}
	r := newTestRunner(t, "printf")
	got, err := runPayload(t, t.Context(), r, payload{Argv: append([]string{"printf", "%s\\0"}, args...)})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(args, strings.Split(strings.TrimSuffix(got.Stdout, "\x00"), "\x00")); diff != "" {
		t.Error(diff)
	}
	if _, err := os.Stat(injected); err == nil {
		t.Error("an argument was executed")
	}
	if _, err := runPayload(t, t.Context(), r, payload{Argv: []string{"printf", "a\x00b"}}); !isPermanent(err) || !strings.Contains(err.Error(), "argv[1]") {
		t.Errorf("a NUL byte: %v", err)
	}
}

// An invalid payload fails its task permanently.
func TestInvalidPayloadIsPermanent(t *testing.T) {
	r := newTestRunner(t, "*")
	for name, tt := range map[string]struct{ payload, want string }{
		"empty":              {``, "EOF"},
		"no JSON":            {`touch x`, "invalid character"},
		"no argv":            {`{}`, "argv"},
		"empty argv":         {`{"argv":[]}`, "argv"},
		"empty program":      {`{"argv":[""]}`, "argv"},
		"argv of another":    {`{"argv":"echo x"}`, "argv"},
		"extra field":        {`{"argv":["true"],"cmd":"x"}`, "cmd"},
		"extra value":        {`{"argv":["true"]} {}`, "more than one"},
		"relative dir":       {`{"argv":["true"],"dir":"tmp"}`, "dir"},
		"missing dir":        {`{"argv":["true"],"dir":"/no/such/dir"}`, "dir"},
		"dir that is a file": {`{"argv":["true"],"dir":"/etc/passwd"}`, "dir"},
		"too long":           {`{"argv":["true","` + strings.Repeat("x", 1<<18) + `"]}`, "too long"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := runPayload(t, t.Context(), r, tt.payload); !isPermanent(err) || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("got %v, want %q for good", err, tt.want)
			}
		})
	}
}

// The payload must not set variables that change which code runs, or that are malformed.
func TestUnsafeOrInvalidEnvIsRejected(t *testing.T) {
	r := newTestRunner(t, "true")
	for name, tt := range map[string]struct{ env, want string }{
		"LD_PRELOAD":        {`{"LD_PRELOAD":"/x.so"}`, "LD_PRELOAD"},
		"LD_anything":       {`{"LD_AUDIT":"/x.so"}`, "LD_AUDIT"},
		"PATH":              {`{"PATH":"/tmp"}`, "PATH"},
		"DYLD":              {`{"DYLD_INSERT_LIBRARIES":"x"}`, "DYLD"},
		"the worker's own":  {`{"TASKRAFT_FENCE":"1"}`, "TASKRAFT_FENCE"},
		"duplicate":         {`{"A":"1","A":"2"}`, "twice"},
		"a list without =":  {`["A"]`, "env"},
		"empty name":        {`{"":"x"}`, "empty"},
		"= in the name":     {`{"A=B":"x"}`, "A=B"},
		"NUL in the value":  {`{"A":"\u0000"}`, "NUL"},
		"NUL in the name":   {`{"A\u0000":"x"}`, "NUL"},
		"not a string":      {`{"A":1}`, "string"},
		"an object as text": {`{"A":{"B":"C"}}`, "string"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := runPayload(t, t.Context(), r, `{"argv":["true"],"env":`+tt.env+`}`); !isPermanent(err) || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("got %v, want %q for good", err, tt.want)
			}
		})
	}
	if _, err := runPayload(t, t.Context(), r, `{"argv":["true"],"env":null}`); err != nil {
		t.Fatal(err)
	}
}

// Each exit status and signal leads to the right result and error.
func TestRetryOnExit(t *testing.T) {
	r := newTestRunner(t, "*")
	r.retryOnExit = []int{75, 127}
	for script, wantPermanent := range map[string]bool{"exit 75": false, "exit 127": false, "exit 1": true, "kill -KILL $$": false} {
		if _, err := runPayload(t, t.Context(), r, sh(script)); err == nil || isPermanent(err) != wantPermanent {
			t.Errorf("%s: got %v, want permanent %v", script, err, wantPermanent)
		}
	}
}

func TestExitStatuses(t *testing.T) {
	r := newTestRunner(t, "*")
	for _, tt := range []struct {
		script    string
		code      int
		signal    string
		permanent bool
		want      string
	}{
		{"exit 0", 0, "", false, ""},
		{"echo a >&2; echo because >&2; exit 1", 1, "", false, "exit status 1: because"},
		{"exit 2", 2, "", false, "exit status 2"},
		{"exit 125", 125, "", false, "exit status 125"},
		{"exit 126", 126, "", true, "exit status 126"},
		{"exit 127", 127, "", true, "exit status 127"},
		{"exit 137", 137, "", false, "exit status 137"},
		{"kill -KILL $$", 137, "SIGKILL", false, "signal: killed"},
		{"kill -TERM $$", 143, "SIGTERM", false, "signal: terminated"},
		{"ulimit -c 0; kill -SEGV $$", 139, "SIGSEGV", false, "signal: segmentation fault"},
	} {
		t.Run(tt.script, func(t *testing.T) {
			got, err := runPayload(t, t.Context(), r, sh(tt.script))
			if got.ExitCode != tt.code || got.Signal != tt.signal {
				t.Errorf("got code %d, signal %q; want %d, %q", got.ExitCode, got.Signal, tt.code, tt.signal)
			}
			if (err == nil) != (tt.want == "") || isPermanent(err) != tt.permanent {
				t.Fatalf("got %v, permanent %v; want %q, %v", err, isPermanent(err), tt.want, tt.permanent)
			}
			if err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

// A tailBuffer retains the tail of its input as text, and counts the bytes before it.
func TestTailBufferText(t *testing.T) {
	for name, tt := range map[string]struct {
		most    int
		written []string
		want    string
		dropped int64
		raw     string
	}{
		"nothing":                {4, nil, "", 0, ""},
		"all":                    {4, []string{"ab", "cd"}, "abcd", 0, ""},
		"the end":                {4, []string{"abc", "def"}, "cdef", 2, ""},
		"of one write":           {4, []string{"abcdefghij"}, "ghij", 6, ""},
		"many writes":            {4, []string{"abcd", "efgh", "ijkl", "m"}, "jklm", 9, ""},
		"what JSON makes longer": {4, []string{"ab\n\n"}, "\n\n", 2, ""},
		"whole characters":       {4, []string{"日本"}, "本", 3, ""},
		"half a character first": {5, []string{"日本"}, "本", 3, ""},
		"Latin-1":                {20, []string{"K\xf6ln"}, "K�ln", 0, "K\xf6ln"},
		"bytes that are no text": {20, []string{"ab\xff\xff\xffc"}, "ab�c", 0, "ab\xff\xff\xffc"},
		"the end of them":        {6, []string{"abcd\xff\xff\xff"}, "bcd�", 1, "bcd\xff\xff\xff"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTailBuffer(tt.most)
			for _, s := range tt.written {
				if n, err := c.Write([]byte(s)); n != len(s) || err != nil {
					t.Fatal(n, err)
				}
			}
			if got, raw, dropped := c.text(); got != tt.want || string(raw) != tt.raw || dropped != tt.dropped {
				t.Errorf("got %q (%q) behind %d bytes, want %q (%q) behind %d", got, raw, dropped, tt.want, tt.raw, tt.dropped)
			}
		})
	}
}

// Output that is not UTF-8 appears in the result byte for byte, and the result stays within its
// size limit.
func TestOutputByteForByte(t *testing.T) {
	r := newTestRunner(t, "*")
	got, err := runPayload(t, t.Context(), r, sh(`printf 'K\366ln'; printf 'K\303\266ln' >&2`))
	if err != nil || got.Stdout != "K�ln" || string(got.StdoutBytes) != "K\xf6ln" || got.Stderr != "Köln" || got.StderrBytes != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	got, err = runPayload(t, t.Context(), r, sh("head -c 100000 /dev/zero | tr '\\0' '\\366'"))
	if err != nil || !got.StdoutTruncated || bytes.Count(got.StdoutBytes, []byte("\xf6")) != len(got.StdoutBytes) || len(got.StdoutBytes) < 6000 {
		t.Errorf("%d bytes, truncated %v, %v", len(got.StdoutBytes), got.StdoutTruncated, err)
	}
	got, err = runPayload(t, t.Context(), r, sh(`printf '\366'; head -c 10000 /dev/zero | tr '\0' a; printf '\366'`))
	if err != nil || got.StdoutTruncated || len(got.Stdout) != 10_006 {
		t.Errorf("%d bytes of text, truncated %v, %v", len(got.Stdout), got.StdoutTruncated, err)
	}
	for _, most := range []int{64 << 10, 12 << 10} {
		got.StdoutBytes = make([]byte, 10_002)
		if size := len(got.encode(most).Data); size > most || size < 10_006 {
			t.Errorf("the result has %d of %d bytes", size, most)
		}
	}
}

func TestOutputIsCapped(t *testing.T) {
	r := newTestRunner(t, "*")
	for name, tt := range map[string]struct {
		script    string
		truncated bool
		check     func(s string) bool
	}{
		"a lot":          {"head -c 3000000 /dev/zero | tr '\\0' x", true, func(s string) bool { return s == strings.Repeat("x", 30<<10) }},
		"as much as fit": {"head -c 30720 /dev/zero | tr '\\0' x", false, func(s string) bool { return len(s) == 30<<10 }},
		"not UTF-8":      {"printf 'a\\377b'", false, func(s string) bool { return s == "a�b" }},
		"random bytes":   {"head -c 100000 /dev/urandom", true, func(s string) bool { return len(s) > 1000 }},
		"long in JSON":   {"head -c 30720 /dev/zero", true, func(s string) bool { return len(s) == 30<<10/6 }},
		"runes":          {"i=0; while [ $i -lt 4000 ]; do printf 'éééééééééé'; i=$((i+1)); done", true, func(s string) bool { return s == strings.Repeat("é", 15<<10) }},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := runPayload(t, t.Context(), r, sh("{ "+tt.script+"; } && { "+tt.script+"; } >&2"))
			if err != nil {
				t.Fatal(err)
			}
			if (got.StdoutDropped > 0) != tt.truncated || (got.StderrDropped > 0) != tt.truncated {
				t.Errorf("%d and %d bytes dropped, truncated %v", got.StdoutDropped, got.StderrDropped, tt.truncated)
			}
			if got.StdoutTruncated != tt.truncated || got.StderrTruncated != tt.truncated || !tt.check(got.Stdout) || !tt.check(got.Stderr) {
				t.Fatalf("%d and %d bytes, truncated %v and %v: %.60q", len(got.Stdout), len(got.Stderr), got.StdoutTruncated, got.StderrTruncated, got.Stdout)
			}
		})
	}
}
