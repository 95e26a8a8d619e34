package api

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/taskinput"
)

// localTry holds the state of one run of a request against this master's gRPC API.
type localTry struct {
	handler  *Handler
	req      *apiRequest
	retryErr error            // set if the request should be tried again
	header   http.Header      // the response headers
	warnings []string         // all warnings so far
	inputErr *taskinput.Error // the value that made the decoder reject the body
}

type localTryKey struct{}

// addWarnings records warnings, and writes the first few of all warnings to the response's
// warningHeader.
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
	t.header.Set(warningHeader, strings.ReplaceAll(text, "…", "...")) // headers must be ASCII
}
