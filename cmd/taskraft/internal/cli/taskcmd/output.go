package taskcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ProgramResult is what a task's result says of the program that ran.
type ProgramResult struct {
	ExitCode        int    `json:"exit_code"`
	Signal          string `json:"signal"`
	Stdout          string `json:"stdout"`
	Stderr          string `json:"stderr"`
	StdoutTruncated bool   `json:"stdout_truncated"`
	StderrTruncated bool   `json:"stderr_truncated"`
	StdoutDropped   int64  `json:"stdout_dropped"` // bytes before Stdout; 0 also from workers that do not count them
	StderrDropped   int64  `json:"stderr_dropped"`
	StdoutBytes     []byte `json:"stdout_bytes"` // what is not UTF-8, as it was
	StderrBytes     []byte `json:"stderr_bytes"`

	isPrefix bool // the table keeps only the beginning of the result
}

// replacementChar stands in the text of a result for one or more bytes that are not UTF-8.
const replacementChar = string(utf8.RuneError)

// isComplete reports whether the result has every byte of the output.
func (r *ProgramResult) isComplete() bool {
	return !r.isPrefix && !r.StdoutTruncated && !r.StderrTruncated &&
		(len(r.StdoutBytes) > 0 || !strings.Contains(r.Stdout, replacementChar)) && (len(r.StderrBytes) > 0 || !strings.Contains(r.Stderr, replacementChar))
}

// minSize returns how many bytes the program has written at least. It is exact for text.
func (r *ProgramResult) minSize() int {
	size := func(text string, raw []byte) int {
		return max(len(raw), len(strings.ReplaceAll(text, replacementChar, "?")))
	}
	return int(r.StdoutDropped+r.StderrDropped) + size(r.Stdout, r.StdoutBytes) + size(r.Stderr, r.StderrBytes)
}

// RecordedOutput returns what the table has of the last output of a task's program: the result, or
// the piece of a later one that did not count because the task had timed out or was cancelled.
// It returns nil when there is none.
func RecordedOutput(t *taskraftv1.Task) *ProgramResult {
	if t.GetSpec().GetKind() != ProgramKind {
		return nil
	}
	resultFence := uint64(0) // the attempt that the result is of
	for _, e := range t.GetEnded() {
		if e.GetCause() == "completed" || e.GetCause() == "failed" {
			resultFence = e.GetFence()
		}
	}
	var last *taskraftv1.Superseded
	for _, s := range t.GetSuperseded() {
		if s.GetFence() > resultFence && s.GetFence() > last.GetFence() && len(s.GetResult()) > 0 {
			last = s
		}
	}
	if r := parseProgramResult(last.GetResult()); r != nil {
		return r
	}
	return parseProgramResult(t.GetResult())
}

// parseProgramResult reads a result, or the beginning of one.
func parseProgramResult(data []byte) *ProgramResult {
	r := new(ProgramResult)
	if json.Unmarshal(data, r) == nil {
		return r
	}
	data = trimPartialRune(data)
	const longestEscape = len(`\u2028`)
	for end := len(data); end > 0 && end >= len(data)-longestEscape; end-- { // in a text
		if r := new(ProgramResult); json.Unmarshal(append(bytes.Clone(data[:end]), `"}`...), r) == nil {
			r.isPrefix = true
			return r
		}
	}
	if end := bytes.LastIndex(data, []byte(`,"`)); end > 0 { // behind it
		if r := new(ProgramResult); json.Unmarshal(append(bytes.Clone(data[:end]), '}'), r) == nil {
			r.isPrefix = true
			return r
		}
	}
	return nil
}

// trimPartialRune leaves out the beginning of a character at the end.
func trimPartialRune(data []byte) []byte {
	for i := len(data) - 1; i >= 0 && len(data)-i < utf8.UTFMax; i-- {
		if utf8.RuneStart(data[i]) {
			if !utf8.FullRune(data[i:]) {
				return data[:i]
			}
			break
		}
	}
	return data
}

// printRecordedOutput prints what is kept of a program's output where the program would have written it,
// and how much is missing.
func printRecordedOutput(a *app.App, r *ProgramResult) error {
	out, err := ProgramStreams(a)
	var writeErr error
	lineOpen := false // the last line has no end
	for _, s := range []struct {
		to      io.Writer
		text    string
		raw     []byte
		cut     bool
		dropped int64
	}{{out, r.Stdout, r.StdoutBytes, r.StdoutTruncated, r.StdoutDropped}, {err, r.Stderr, r.StderrBytes, r.StderrTruncated, r.StderrDropped}} {
		switch {
		case s.dropped > 0:
			a.Info("taskraft: %d bytes before this are lost", s.dropped)
		case s.cut:
			a.Info("taskraft: the output before this is lost")
		}
		if len(s.raw) == 0 {
			s.raw = []byte(s.text)
		}
		_, err := s.to.Write(s.raw)
		writeErr = errors.Join(writeErr, err)
		if n := len(s.raw); n > 0 {
			lineOpen = s.raw[n-1] != '\n'
		}
	}
	switch {
	case lineOpen && app.IsTerminal(a.Out):
		fmt.Fprintln(a.Out)
	case lineOpen && r.isPrefix:
		a.Info("")
	}
	if r.isPrefix {
		a.Info("taskraft: the output after this is lost")
	}
	return writeErr
}

// ProgramStreams are where the output of programs goes.
func ProgramStreams(a *app.App) (out, err io.Writer) {
	if a.Raw {
		return app.RawTerminal(a.Out), app.RawTerminal(a.Err)
	}
	return a.Out, a.Err
}
