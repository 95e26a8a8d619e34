package cmdline

import (
	"encoding/json"
	"strings"

	"github.com/kballard/go-shellquote"
)

// Of returns the line of the program that a task runs, such that Split, or a shell, takes it apart
// again; "" for a task of another kind than command.
func Of(kind string, payload []byte) string {
	var p struct{ Argv []string }
	if kind != "command" || json.Unmarshal(payload, &p) != nil || len(p.Argv) == 0 {
		return ""
	}
	return Join(p.Argv...)
}

// Join quotes words for a shell. Unlike shellquote.Join, it also protects a leading #, which would begin a comment.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = shellquote.Join(word); strings.HasPrefix(quoted[i], "#") {
			quoted[i] = `\` + quoted[i]
		}
	}
	return strings.Join(quoted, " ")
}
