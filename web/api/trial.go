package api

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/taskinput"
)

// localTry is one run of a request.
type localTry struct {
	handler  *Handler
	req      *apiRequest
	retryErr error            // why it is to be repeated
	header   http.Header      // of the answer
	warnings []string         // of the body's reader
	inputErr *taskinput.Error // the value for which it refused the body
}

type localTryKey struct{}

// addWarnings puts what is doubtful about a body into a header of the answer.
func (t *localTry) addWarnings(warnings []string) {
	if len(warnings) == 0 {
		return
	}
	t.warnings = append(t.warnings, warnings...)
	const maxShown = 3
	text := strings.Join(t.warnings[:min(len(t.warnings), maxShown)], "; ")
	if more := len(t.warnings) - maxShown; more > 0 {
		text += "; and " + strconv.Itoa(more) + " more"
	}
	t.header.Set(warningHeader, strings.ReplaceAll(text, "…", "...")) // headers are ASCII
}
