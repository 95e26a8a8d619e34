package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
)

// maxLoggedWarnings limits the set of warnings that a client has already logged. The set ensures
// that a loop of submits logs its warning only once.
const maxLoggedWarnings = 1000

// warningHandler returns the function that receives the masters' warnings.
func (c Config) warningHandler() func(text string) {
	if c.OnWarning != nil {
		return c.OnWarning
	}
	log := c.Logger
	var mu sync.Mutex
	logged := make(map[string]bool)
	return func(text string) {
		mu.Lock()
		repeated := logged[text]
		if len(logged) == maxLoggedWarnings {
			clear(logged)
		}
		logged[text] = true
		mu.Unlock()
		if !repeated {
			cmp.Or(log, slog.Default()).Warn("taskraft call succeeded with a warning", slog.String("warning", text))
		}
	}
}

// reportWarnings passes the warnings of a response to the warning handler.
func (c *Client) reportWarnings(warnings []string) {
	for _, text := range warnings {
		c.onWarning(text)
	}
}

// warnIfOwnTask warns if a handler's submit was deduplicated against the task that the handler is
// running. The successor that the handler meant to submit will then never run.
func (c *Client) warnIfOwnTask(ctx context.Context, t *Task, r Receipt) {
	if !r.Existing || r.Replaced {
		return
	}
	if cluster, id := handlerinfo.OwnTask(ctx); cluster != r.Cluster || id != r.ID {
		return
	}
	cause := "its UniqueKey, which it can pass on only from feature level 8: see taskraft cluster finalize"
	if t.RequestID != "" {
		cause = "its RequestID: give each run a RequestID of its own"
	}
	c.onWarning(fmt.Sprintf("a task of kind %q was not submitted, because the running task itself has %s", t.Kind, cause))
}
