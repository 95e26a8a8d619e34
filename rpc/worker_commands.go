package rpc

import (
	"encoding/json"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

// maxProgramBytes limits the name of a program by which tasks are matched to workers.
const maxProgramBytes = 4096

// checkNames validates the kinds or programs that a worker lists.
func (v *violations) checkNames(field string, names []string, maxBytes int) []string {
	if len(names) > fsm.MaxKinds {
		v.add(field, "got %d, want at most %d", len(names), fsm.MaxKinds)
		return nil
	}
	for _, name := range names {
		v.text(field, name, maxBytes)
	}
	return names
}

// setCommandPrograms records in specs the programs that they run. A task is then assigned only to
// workers that can run its program.
func setCommandPrograms(specs []*fsmpb.TaskSpec) {
	for _, spec := range specs {
		if spec.GetKind() == fsm.KindCommand {
			spec.Program = commandProgram(spec.GetKind(), spec.GetContentType(), spec.GetPayload())
		}
		if spec.HasCallbacks() {
			setCommandPrograms(spec.Callbacks())
		}
	}
}

// commandProgram returns the program that a task of the kind "command" runs, or "" if it cannot be
// determined from the payload.
func commandProgram(kind, contentType string, payload []byte) string {
	if kind != fsm.KindCommand || (contentType != "" && contentType != "application/json" && contentType != cmdpayload.RunContentType) {
		return ""
	}
	var p struct {
		Argv []string `json:"argv"`
	}
	if err := json.Unmarshal(payload, &p); err != nil || len(p.Argv) == 0 || len(p.Argv[0]) > maxProgramBytes {
		return ""
	}
	return p.Argv[0]
}
