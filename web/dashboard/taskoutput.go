package dashboard

import (
	"bytes"
	"encoding/json"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// leaderOutputMaxAge is how long after its end the leader is asked for a task's output: it forgets it soon.
const leaderOutputMaxAge = 10 * time.Minute

// leaderMayHaveOutput reports whether there is a leader that may have the task's progress and output in its memory.
func (h *Handler) leaderMayHaveOutput(t *taskraftv1.Task) bool {
	lead, _ := h.cfg.Node.Leader() // without one, a call would wait
	finishTime := t.GetFinishTime()
	return lead.Name != "" && (finishTime == nil || time.Since(finishTime.AsTime()) <= leaderOutputMaxAge)
}

// liveOutput asks the leader for the output of the last attempt: a leader of an earlier version has no ReadOutput.
func (h *Handler) liveOutput(r *http.Request, t *taskraftv1.Task) (out []byte) {
	if t.GetAttempts() == 0 || !h.leaderMayHaveOutput(t) {
		return nil
	}
	status, body := h.callAPIBody(r, http.MethodGet, "/v1/tasks/"+strconv.FormatUint(t.GetId(), 10)+":follow?once=true", nil)
	if status != http.StatusOK {
		return nil
	}
	for line := range bytes.Lines(body) {
		var m struct {
			Result struct{ Output []struct{ Data []byte } }
		}
		if json.Unmarshal(line, &m) != nil {
			continue
		}
		for _, o := range m.Result.Output {
			out = append(out, o.Data...)
		}
	}
	return out
}

// ansiColours are what programs write for terminals that show them.
var ansiColours = regexp.MustCompile("\x1b\\[[0-9;:]*m")

// renderTerminalOutput is output as a terminal shows it, without its colours: of a line that a program has
// written over itself, as for progress, the last text stays.
func renderTerminalOutput(out []byte) []byte {
	out = bytes.ReplaceAll(ansiColours.ReplaceAll(out, nil), []byte("\r\n"), []byte("\n"))
	if !bytes.Contains(out, []byte("\r")) {
		return out
	}
	var b bytes.Buffer
	for line := range bytes.Lines(out) {
		text := bytes.TrimRight(line, "\r\n")
		b.Write(text[bytes.LastIndexByte(text, '\r')+1:])
		if bytes.HasSuffix(line, []byte("\n")) {
			b.WriteByte('\n')
		}
	}
	return b.Bytes()
}
