package taskview

import (
	"fmt"
	"io"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/timeouts"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// describeTimeoutAdvice prints the remedies for attempts that have timed out, overlapped or got stuck.
func describeTimeoutAdvice(w io.Writer, t *taskraftv1.Task) error {
	for _, advice := range []*timeouts.Advice{timeouts.ForStuckHandlers(t), timeouts.ForOverlap(t), timeouts.ForTimeout(t)} {
		if advice == nil {
			continue
		}
		if err := show.Line(w, 0, "%s", advice.Text); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w, "  "+show.Clean(advice.Command)); err != nil {
			return err
		}
	}
	return nil
}
