package api

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/taskinput"
)

// trial is one run of a request.
type trial struct {
	handler  *Handler
	req      *request
	err      error            // why it is to be repeated
	header   http.Header      // of the answer
	warnings []string         // of the body's reader
	refused  *taskinput.Error // the value for which it refused the body
}

type trialKey struct{}

// warn puts what is doubtful about a body into a header of the answer.
func (t *trial) warn(warnings []string) {
	if len(warnings) == 0 {
		return
	}
	t.warnings = append(t.warnings, warnings...)
	const most = 3
	text := strings.Join(t.warnings[:min(len(t.warnings), most)], "; ")
	if more := len(t.warnings) - most; more > 0 {
		text += "; and " + strconv.Itoa(more) + " more"
	}
	t.header.Set(warningHeader, strings.ReplaceAll(text, "…", "...")) // headers are ASCII
}
