package submitcmd

import (
	"fmt"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// checkReplace checks the flags that let a task replace the one that has its unique key.
func (f *Flags) checkReplace() (out []settings.Problem) {
	bad := func(flag, problem, want, do string) {
		out = append(out, settings.Problem{Where: "--" + flag, Problem: problem, Want: want, Do: do})
	}
	if f.replace && f.unique == "" && len(f.files) == 0 {
		bad("replace", "given without --unique", "both", "add --unique KEY")
	}
	if f.replace && len(f.files) > 0 {
		bad("replace", "given together with --file", "on_existing in each task", `write "on_existing": "replace" into the file`)
	}
	if f.replace && f.batch != "" {
		bad("replace", "given together with --batch", "one of them", "choose one: a batch always creates new tasks")
	}
	if f.replace && len(f.after) > 0 {
		bad("replace", "given together with --after", "one of them", "choose one: the dependencies could be waiting for the task being replaced")
	}
	if f.maxDebounceDelay != 0 && !f.replace {
		bad("at-latest", "given without --replace", "both", "add --replace")
	}
	if f.maxDebounceDelay != 0 && f.maxDebounceDelay < f.delay {
		bad("at-latest", fmt.Sprintf("shorter than --delay %s", f.delay), "at least the delay", "raise it")
	}
	return out
}
