package command

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/worker"
)

// tailBuffer retains the last maxBytes of what is written to it, because a command usually prints
// the reason for its exit last.
type tailBuffer struct {
	maxBytes int
	data     []byte // the tail, preceded by up to maxBytes of older data
	total    int64
}

func newTailBuffer(maxBytes int) *tailBuffer { return &tailBuffer{maxBytes: maxBytes} }

// Write always accepts all of p, so that the command is not affected.
func (b *tailBuffer) Write(p []byte) (int, error) {
	n := len(p)
	b.total += int64(n)
	if len(p) > b.maxBytes {
		b.data, p = b.data[:0], p[len(p)-b.maxBytes:]
	}
	if len(b.data)+len(p) > 2*b.maxBytes {
		b.data = append(b.data[:0], b.data[len(b.data)-b.maxBytes:]...)
	}
	b.data = append(b.data, p...)
	return n, nil
}

// text returns the tail as valid UTF-8 that takes at most maxBytes in JSON, and the number of
// earlier bytes that were dropped. If the tail is not valid UTF-8, raw holds its original bytes.
func (b *tailBuffer) text() (s string, raw []byte, dropped int64) {
	tail := b.fittingTail()
	if !utf8.Valid(tail) {
		raw = tail
	}
	return strings.ToValidUTF8(string(tail), "�"), raw, b.total - int64(len(tail))
}

// fittingTail returns the longest tail that takes at most maxBytes as a JSON string.
func (b *tailBuffer) fittingTail() []byte {
	tail := b.data[max(len(b.data)-b.maxBytes, 0):]
	from, invalid := len(tail), false
	for size := 0; from > 0; {
		r, n := utf8.DecodeLastRune(tail[:from])
		wasInvalid := invalid
		invalid = r == utf8.RuneError && n == 1
		if !invalid || !wasInvalid { // a run of invalid bytes becomes one replacement character
			size += jsonSize(r)
		}
		if size > b.maxBytes {
			break
		}
		from -= n
	}
	for i := 0; b.total > int64(len(tail)-from) && i < utf8.UTFMax && from < len(tail) && !utf8.RuneStart(tail[from]); i++ { // do not start in the middle of a character
		from++
	}
	return tail[from:]
}

// jsonSize is how many bytes r takes in a JSON string.
func jsonSize(r rune) int {
	switch {
	case r == '"' || r == '\\' || r == '\n' || r == '\r' || r == '\t' || r == '\b' || r == '\f':
		return 2
	case r < ' ' || r == '\u2028' || r == '\u2029':
		return 6
	}
	return utf8.RuneLen(r)
}

// commandResult is the JSON result of a command's task.
type commandResult struct {
	ExitCode        int    `json:"exit_code"` // 128 + n after signal n, as in shells
	Signal          string `json:"signal"`
	Stdout          string `json:"stdout"`
	Stderr          string `json:"stderr"`
	StdoutTruncated bool   `json:"stdout_truncated"`
	StderrTruncated bool   `json:"stderr_truncated"`
	StdoutDropped   int64  `json:"stdout_dropped,omitempty"` // number of bytes dropped before Stdout
	StderrDropped   int64  `json:"stderr_dropped,omitempty"`
	StdoutBytes     []byte `json:"stdout_bytes,omitempty"` // the original bytes of Stdout, if they are not UTF-8 and fit
	StderrBytes     []byte `json:"stderr_bytes,omitempty"`
	DurationMS      int64  `json:"duration_ms"`

	commandresult.Files
}

// rawResult is the exit state and output of a command, before the output is truncated to fit into
// the result.
type rawResult struct {
	state          *os.ProcessState
	elapsed        time.Duration
	stdout, stderr *tailBuffer
}

// toResult returns the result with at most maxOutputBytes of each output stream.
func (rec rawResult) toResult(maxOutputBytes int) commandResult {
	res := exitResult(rec.state)
	res.DurationMS = rec.elapsed.Milliseconds()
	stdout, stderr := *rec.stdout, *rec.stderr
	stdout.maxBytes, stderr.maxBytes = maxOutputBytes, maxOutputBytes
	res.Stdout, res.StdoutBytes, res.StdoutDropped = stdout.text()
	res.Stderr, res.StderrBytes, res.StderrDropped = stderr.text()
	res.StdoutTruncated = res.StdoutDropped > 0
	res.StderrTruncated = res.StderrDropped > 0
	return res
}

// encodeWithFiles encodes the result of a command with files. It shortens the output to make space
// for the list of files.
func (r *runner) encodeWithFiles(rec rawResult, files commandresult.Files) worker.Result {
	listSize := len(commandResult{Files: files}.marshal())
	res := rec.toResult(max(r.maxOutputBytes-listSize/2, 1<<10))
	res.Files = files
	return res.encode(2*r.maxOutputBytes + resultOverheadBytes)
}

func exitResult(state *os.ProcessState) commandResult {
	if ws, ok := state.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return commandResult{ExitCode: 128 + int(ws.Signal()), Signal: signalName(ws.Signal())}
	}
	return commandResult{ExitCode: state.ExitCode()}
}

// encode encodes r as JSON. It omits StdoutBytes and StderrBytes if the result would exceed
// maxBytes with them, so they never displace the text.
func (r commandResult) encode(maxBytes int) worker.Result {
	for _, raw := range []*[]byte{&r.StdoutBytes, &r.StderrBytes} {
		if *raw == nil {
			continue
		}
		if data := r.marshal(); len(data) > maxBytes {
			*raw = nil
		}
	}
	return worker.Result{Data: r.marshal(), ContentType: "application/json"}
}

func (r commandResult) marshal() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(r) // strings and numbers always encode
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func signalName(s syscall.Signal) string {
	if name, ok := signalNames[s]; ok {
		return name
	}
	return s.String()
}
