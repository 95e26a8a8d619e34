package taskwait

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ProgramResult is the result of a command task: the program's exit status and output.
type ProgramResult struct {
	ExitCode        int    `json:"exit_code"`
	Signal          string `json:"signal"`
	Stdout          string `json:"stdout"`
	Stderr          string `json:"stderr"`
	StdoutTruncated bool   `json:"stdout_truncated"`
	StderrTruncated bool   `json:"stderr_truncated"`
	StdoutDropped   int64  `json:"stdout_dropped"` // bytes dropped before Stdout; always 0 from workers that do not count them
	StderrDropped   int64  `json:"stderr_dropped"`
	StdoutBytes     []byte `json:"stdout_bytes"` // the raw output, if it is not valid UTF-8
	StderrBytes     []byte `json:"stderr_bytes"`

	isPrefix bool // the task's record holds only the start of the result
}

// replacementChar stands for one or more invalid UTF-8 bytes in the text of a result.
const replacementChar = string(utf8.RuneError)

// isComplete reports whether the result contains every byte of the output.
func (r *ProgramResult) isComplete() bool {
	return !r.isPrefix && !r.StdoutTruncated && !r.StderrTruncated &&
		(len(r.StdoutBytes) > 0 || !strings.Contains(r.Stdout, replacementChar)) && (len(r.StderrBytes) > 0 || !strings.Contains(r.Stderr, replacementChar))
}

// minSize returns a lower bound for the number of bytes that the program wrote. It is exact for
// valid UTF-8.
func (r *ProgramResult) minSize() int {
	size := func(text string, raw []byte) int {
		return max(len(raw), len(strings.ReplaceAll(text, replacementChar, "?")))
	}
	return int(r.StdoutDropped+r.StderrDropped) + size(r.Stdout, r.StdoutBytes) + size(r.Stderr, r.StderrBytes)
}

// RecordedOutput returns the latest output of a command task that the task's record holds, or nil
// if there is none. That is either the task's result, or the start of a later result that was not
// accepted because the task had timed out or was cancelled.
func RecordedOutput(t *taskraftv1.Task) *ProgramResult {
	if t.GetSpec().GetKind() != taskarg.ProgramKind {
		return nil
	}
	resultFence := uint64(0) // the attempt that produced the task's result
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

// parseProgramResult parses a result, which may be truncated. It returns nil if the data is not
// valid.
func parseProgramResult(data []byte) *ProgramResult {
	r := new(ProgramResult)
	if json.Unmarshal(data, r) == nil {
		return r
	}
	data = trimPartialRune(data)
	const longestEscape = len(`\u2028`)
	for end := len(data); end > 0 && end >= len(data)-longestEscape; end-- { // the data was cut inside a string
		if r := new(ProgramResult); json.Unmarshal(append(bytes.Clone(data[:end]), `"}`...), r) == nil {
			r.isPrefix = true
			return r
		}
	}
	// The data was not cut inside a string value, so drop the incomplete last field.
	if end := bytes.LastIndex(data, []byte(`,"`)); end > 0 {
		if r := new(ProgramResult); json.Unmarshal(append(bytes.Clone(data[:end]), '}'), r) == nil {
			r.isPrefix = true
			return r
		}
	}
	return nil
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of data.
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

// printRecordedOutput prints the output in r to stdout and stderr, as the program wrote it, and
// reports how much is missing.
func printRecordedOutput(a *app.App, r *ProgramResult) error {
	out, err := ProgramStreams(a)
	var writeErr error
	lineOpen := false // the last line has no newline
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

// ProgramStreams returns the writers for a program's stdout and stderr.
func ProgramStreams(a *app.App) (out, err io.Writer) {
	if a.Raw {
		return app.RawTerminal(a.Out), app.RawTerminal(a.Err)
	}
	return a.Out, a.Err
}
