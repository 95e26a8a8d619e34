package leader

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestFindNamedFailure(t *testing.T) {
	done := []fsm.Step{
		{Kind: fsm.StepFailure, Name: "inner", Error: "down"},
		{Kind: fsm.StepFailure, Name: `say "hi"`, Error: "down"},
		{Kind: fsm.StepFailure, Name: "outer", Error: `step "inner" failed: down`},
		{Kind: fsm.StepCall, Name: "child", Error: "DEAD: down", Task: 7},
	}
	for message, want := range map[string]string{
		`order 3: step "outer" failed: step "inner" failed: down`:                   "inner",
		`step 'inner' failed: ConnectionError: down`:                                "inner",
		`step "say \"hi\"" failed: down`:                                            `say "hi"`,
		`step "say "hi"" failed: down`:                                              `say "hi"`,
		`TaskDead: task 7 is DEAD: step 'inner' failed: down`:                       "child",
		`task 8 is DEAD: step "inner" failed: down`:                                 "",
		`step "other" failed: down`:                                                 "",
		"KeyError: 'id'\n\nWhile handling step 'inner' failed: x":                   "",
		"ExceptionGroup: 2 errors\n\nMember 1 of 2: TaskDead: task 7 is DEAD: down": "child",
		"down": "",
	} {
		got := ""
		if step := findNamedFailure(done, message); step != nil {
			got = step.Name
		}
		if got != want {
			t.Errorf("%q passes on the failure of %q, want %q", message, got, want)
		}
	}
}
