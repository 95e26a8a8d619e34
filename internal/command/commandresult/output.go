package commandresult

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Kind is the kind of tasks that run a command.
const Kind = "command"

// CompleteOutput returns the standard output and standard error in a result. ok is true only if the
// result holds every byte of both.
func CompleteOutput(result []byte) (stdout, stderr []byte, ok bool) {
	var r struct {
		Stdout          *string `json:"stdout"`
		Stderr          *string `json:"stderr"`
		StdoutTruncated bool    `json:"stdout_truncated"`
		StderrTruncated bool    `json:"stderr_truncated"`
		StdoutBytes     []byte  `json:"stdout_bytes"`
		StderrBytes     []byte  `json:"stderr_bytes"`
	}
	if json.Unmarshal(result, &r) != nil || r.Stdout == nil || r.Stderr == nil || r.StdoutTruncated || r.StderrTruncated {
		return nil, nil, false
	}
	stdout, outOK := exactBytes(*r.Stdout, r.StdoutBytes)
	stderr, errOK := exactBytes(*r.Stderr, r.StderrBytes)
	return stdout, stderr, outOK && errOK
}

// exactBytes returns the bytes of one output stream, and reports whether they are exactly what the
// command wrote. text is the stream as UTF-8, and raw is its original bytes, if the result has
// them. Without raw, a text that contains U+FFFD counts as inexact, because that character may
// replace invalid UTF-8 whose original bytes did not fit into the result.
func exactBytes(text string, raw []byte) ([]byte, bool) {
	if len(raw) > 0 {
		return raw, true
	}
	return []byte(text), !strings.Contains(text, string(utf8.RuneError))
}

// LastAttemptOutput returns the [CompleteOutput] of a task's last attempt. ok is false if the task
// is running, is not a command, or holds the result of an earlier attempt.
func LastAttemptOutput(t *taskraftv1.Task) (stdout, stderr []byte, ok bool) {
	ended := t.GetEnded()
	if t.GetSpec().GetKind() != Kind || t.GetAttempt() != nil || len(ended) == 0 || !HasResult(ended[len(ended)-1]) {
		return nil, nil, false
	}
	return CompleteOutput(t.GetResult())
}

// HasResult reports whether an attempt finished with a result from its worker.
func HasResult(a *taskraftv1.EndedAttempt) bool {
	return a.GetCause() == "completed" || a.GetCause() == "failed"
}
