package cmdline

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"
)

// ViaBash is the sh script with which "taskraft run" starts a Bash script, as in sh -c ViaBash
// SCRIPT. It evaluates the environment variable IN_BASH, which holds [InBash]. [FromPayload]
// displays such a command as bash -c SCRIPT.
const ViaBash = `eval "$IN_BASH"`

// InBash is shell code that runs the script in $0 with Bash, or with sh and a warning if the worker
// has no Bash. A task carries it in the environment variable IN_BASH, which [ViaBash] evaluates. It
// is written for sh, which may be the only shell that a worker has or allows.
const InBash = `command -v bash >/dev/null && exec bash -c "$0" "$@"; ` +
	`echo "taskraft: warning: worker $TASKRAFT_WORKER has no bash, so the script runs in sh" >&2; exec sh -c "$0" "$@"`

// FromPayload returns the command line of a task, quoted so that Split or a shell yields the
// original arguments. It returns "" if the task is not a command.
func FromPayload(kind string, payload []byte) string {
	var p struct {
		Argv []string
		Env  json.RawMessage
	}
	if kind != "command" || json.Unmarshal(payload, &p) != nil || len(p.Argv) == 0 {
		return ""
	}
	var env map[string]string
	if len(p.Argv) > 3 && slices.Equal(p.Argv[:3], []string{"sh", "-c", ViaBash}) && json.Unmarshal(p.Env, &env) == nil && env["IN_BASH"] == InBash {
		return "bash -c " + Join(p.Argv[3:]...)
	}
	return Join(p.Argv...)
}

// Join quotes words for a shell. Unlike shellquote.Join, it also protects a leading #, which would begin a comment.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = shellquote.Join(word)
		if strings.HasPrefix(quoted[i], "#") {
			quoted[i] = `\` + quoted[i]
		}
	}
	return strings.Join(quoted, " ")
}
