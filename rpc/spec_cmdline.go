package rpc

import (
	"encoding/json"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseCommandLine turns a command line into what a worker runs: words split by the
// rules of a shell, of which none runs, here or at the worker.
func (v *violations) parseCommandLine(field string, in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
	if k := in.GetKind(); k != "" && k != fsm.KindCommand || len(in.GetPayload()) > 0 || in.GetContentType() != "" {
		v.add(field, "it sets kind, payload and content_type, so it cannot be combined with them")
		return
	}
	argv, err := cmdline.Split(in.GetCmd())
	if err != nil {
		v.add(field, "got %s: %v", quoted(in.GetCmd()), err)
		return
	}
	// Strings always encode.
	out.Payload, _ = json.Marshal(map[string][]string{"argv": argv})
	out.Kind, out.ContentType = fsm.KindCommand, "application/json"
}
