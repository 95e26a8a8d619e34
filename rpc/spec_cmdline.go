package rpc

import (
	"encoding/json"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseCommandLine converts a spec's command line to the kind and payload of a command task. It
// splits the line into arguments by the rules of a shell, but no shell runs, either here or on the
// worker.
func (v *violations) parseCommandLine(field string, in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
	if k := in.GetKind(); (k != "" && k != fsm.KindCommand) || len(in.GetPayload()) > 0 || in.GetContentType() != "" {
		v.add(field, "it sets kind, payload and content_type, so it cannot be combined with them")
		return
	}
	argv, err := cmdline.Split(in.GetCmd())
	if err != nil {
		v.add(field, "got %s: %v", quoted(in.GetCmd()), err)
		return
	}
	// Marshalling strings cannot fail.
	out.Payload, _ = json.Marshal(map[string][]string{"argv": argv})
	out.Kind, out.ContentType = fsm.KindCommand, "application/json"
}
