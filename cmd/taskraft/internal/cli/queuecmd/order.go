package queuecmd

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// blockedKeyFields lists the keys of an ordered queue whose first task has failed, as label-value
// pairs for show.Fields.
func blockedKeyFields(q *taskraftv1.Queue) (out []string) {
	now := time.Now()
	for _, k := range q.GetBlockedKeys() {
		out = append(out, "blocked key", fmt.Sprintf("%s: task %d is %s after %s, with %d behind it (age %s)", show.Clean(k.GetKey()),
			k.GetTask(), k.GetState(), phrase.Plural(int(k.GetFailures()), "failure"), k.GetBehind(), phrase.Since(now, k.GetSubmitTime())))
	}
	if more := int(q.GetBlockedKeyCount()) - len(q.GetBlockedKeys()); more > 0 {
		out = append(out, "blocked key", fmt.Sprintf("and %d more", more))
	}
	return out
}
