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

// leaderOutputMaxAge is how long after a task finishes the leader is still asked for its output.
// The leader soon evicts that output from memory.
const leaderOutputMaxAge = 10 * time.Minute

// leaderMayHaveOutput reports whether there is a leader that may have the task's progress and
// output in memory.
func (h *Handler) leaderMayHaveOutput(t *taskraftv1.Task) bool {
	// Check that there is a leader, because a call would otherwise block until one is elected.
	lead, _ := h.cfg.Node.Leader()
	finishTime := t.GetFinishTime()
	return lead.Name != "" && (finishTime == nil || time.Since(finishTime.AsTime()) <= leaderOutputMaxAge)
}

// liveOutput asks the leader for the output of the last attempt. It is for output that is not stored.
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

// ansiColours matches the escape sequences that set a terminal's colours.
var ansiColours = regexp.MustCompile("\x1b\\[[0-9;:]*m")

// renderTerminalOutput returns output as a terminal would show it, without colours. If a line was
// overwritten with carriage returns, as by a progress bar, only its last text remains.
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
