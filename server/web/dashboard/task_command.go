package dashboard

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// commandResult is the result of a task of the kind "command".
type commandResult struct {
	ExitCode      *int    `json:"exit_code"`
	Signal        string  `json:"signal"`
	Stdout        *string `json:"stdout"`
	Stderr        string  `json:"stderr"`
	StdoutDropped int64   `json:"stdout_dropped"`
	StderrDropped int64   `json:"stderr_dropped"`
	StdoutBytes   []byte  `json:"stdout_bytes"`
	StderrBytes   []byte  `json:"stderr_bytes"`
	DurationMS    int64   `json:"duration_ms"`
}

// parseCommandResult decodes the result of a command task. It returns nil for any other task or
// result.
func parseCommandResult(t *taskraftv1.Task, result []byte) *commandResult {
	p := new(commandResult)
	if t.GetSpec().GetKind() != "command" || json.Unmarshal(result, p) != nil || p.ExitCode == nil || p.Stdout == nil {
		return nil
	}
	return p
}

func (p *commandResult) stdout() []byte {
	if len(p.StdoutBytes) > 0 {
		return p.StdoutBytes
	}
	return []byte(*p.Stdout)
}

func (p *commandResult) stderr() []byte {
	if len(p.StderrBytes) > 0 {
		return p.StderrBytes
	}
	return []byte(p.Stderr)
}

// exitSummary describes the command's exit code, signal and duration.
func (p *commandResult) exitSummary() string {
	how := fmt.Sprintf("exit code %d", *p.ExitCode)
	if p.Signal != "" {
		how += ", signal " + revealInvisible(p.Signal)
	}
	return how + " after " + formatDuration(time.Duration(p.DurationMS)*time.Millisecond)
}

// textBlocks returns the command's standard error and standard output, omitting a stream that is
// empty.
func (p *commandResult) textBlocks() []*textBlock {
	var out []*textBlock
	for _, s := range []struct {
		title, part string
		data        []byte
		dropped     int64
	}{{"Standard error", "stderr", p.stderr(), p.StderrDropped}, {"Output", "stdout", p.stdout(), p.StdoutDropped}} {
		if len(s.data) == 0 {
			continue
		}
		x := newTextBlock(s.title, s.part, s.data, true)
		if s.dropped > 0 {
			x.Note = formatNumber(s.dropped) + " earlier bytes were discarded"
		}
		out = append(out, x)
	}
	if len(out) == 0 {
		out = append(out, &textBlock{Title: "Output"})
	}
	if *p.ExitCode == 0 {
		slices.Reverse(out) // after a success, show standard output first
	}
	out[0].Note = strings.TrimSuffix(p.exitSummary()+". "+out[0].Note, ". ")
	return out
}
