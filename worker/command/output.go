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

// capped keeps the last bytes of what is written to it: that is where a program
// prints why it ends.
type capped struct {
	most  int
	kept  []byte // the end of it, and at most as much again before that
	total int64
}

func newCapped(most int) *capped { return &capped{most: most} }

// Write takes everything: the program must not notice.
func (c *capped) Write(p []byte) (int, error) {
	n := len(p)
	c.total += int64(n)
	if len(p) > c.most {
		c.kept, p = c.kept[:0], p[len(p)-c.most:]
	}
	if len(c.kept)+len(p) > 2*c.most {
		c.kept = append(c.kept[:0], c.kept[len(c.kept)-c.most:]...)
	}
	c.kept = append(c.kept, p...)
	return n, nil
}

// text returns the end of it as text that takes at most c.most bytes in JSON, and how many bytes
// came before that. Where the program wrote something else than UTF-8, raw has the same end as it
// was.
func (c *capped) text() (s string, raw []byte, dropped int64) {
	kept := c.end()
	if !utf8.Valid(kept) {
		raw = kept
	}
	return strings.ToValidUTF8(string(kept), "�"), raw, c.total - int64(len(kept))
}

// end returns as much of the end as fits into JSON as text.
func (c *capped) end() []byte {
	kept := c.kept[max(len(c.kept)-c.most, 0):]
	from, invalid := len(kept), false
	for size := 0; from > 0; {
		r, n := utf8.DecodeLastRune(kept[:from])
		wasInvalid := invalid
		if invalid = r == utf8.RuneError && n == 1; !invalid || !wasInvalid { // one mark stands for all in a row
			size += jsonSize(r)
		}
		if size > c.most {
			break
		}
		from -= n
	}
	for i := 0; c.total > int64(len(kept)-from) && i < utf8.UTFMax && from < len(kept) && !utf8.RuneStart(kept[from]); i++ { // not in the middle of a character
		from++
	}
	return kept[from:]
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

// result is what is kept of a program's run.
type result struct {
	ExitCode        int    `json:"exit_code"` // 128 + n after signal n, as shells count
	Signal          string `json:"signal"`
	Stdout          string `json:"stdout"`
	Stderr          string `json:"stderr"`
	StdoutTruncated bool   `json:"stdout_truncated"`
	StderrTruncated bool   `json:"stderr_truncated"`
	StdoutDropped   int64  `json:"stdout_dropped,omitempty"` // bytes before Stdout
	StderrDropped   int64  `json:"stderr_dropped,omitempty"`
	StdoutBytes     []byte `json:"stdout_bytes,omitempty"` // Stdout as it was, if that is not UTF-8 and there is room
	StderrBytes     []byte `json:"stderr_bytes,omitempty"`
	DurationMS      int64  `json:"duration_ms"`

	commandresult.Files
}

// recording is a program's run before its output is cut to fit into the result.
type recording struct {
	state          *os.ProcessState
	ran            time.Duration
	stdout, stderr *capped
}

// result returns the run with at most so many bytes of each stream.
func (rec recording) result(room int) result {
	res := outcome(rec.state)
	res.DurationMS = rec.ran.Milliseconds()
	stdout, stderr := *rec.stdout, *rec.stderr
	stdout.most, stderr.most = room, room
	res.Stdout, res.StdoutBytes, res.StdoutDropped = stdout.text()
	res.Stderr, res.StderrBytes, res.StderrDropped = stderr.text()
	res.StdoutTruncated, res.StderrTruncated = res.StdoutDropped > 0, res.StderrDropped > 0
	return res
}

// encode returns the result of a run with files, whose list takes its room from the output.
func (r *runner) encode(rec recording, files commandresult.Files) worker.Result {
	listSize := len(result{Files: files}.json())
	res := rec.result(max(r.output-listSize/2, 1<<10))
	res.Files = files
	return res.encode(2*r.output + resultOverhead)
}

func outcome(state *os.ProcessState) result {
	if ws, ok := state.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return result{ExitCode: 128 + int(ws.Signal()), Signal: signalName(ws.Signal())}
	}
	return result{ExitCode: state.ExitCode()}
}

// encode returns the result in at most that many bytes. What is not UTF-8 costs no text its place.
func (r result) encode(most int) worker.Result {
	for _, raw := range []*[]byte{&r.StdoutBytes, &r.StderrBytes} {
		if *raw == nil {
			continue
		}
		if data := r.json(); len(data) > most {
			*raw = nil
		}
	}
	return worker.Result{Data: r.json(), ContentType: "application/json"}
}

func (r result) json() []byte {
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
