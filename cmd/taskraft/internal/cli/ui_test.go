package cli

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestUIRejectsInvalidArguments(t *testing.T) {
	run(t, "ui", "--http", "127.0.0.1:7402").wantCode(t, exit.Usage, "--http: without --code")
	run(t, "ui", "--code").wantCode(t, exit.Usage, "a login code requires a token or the cluster key")
	run(t, "ui", "somewhere").wantCode(t, exit.Usage, "takes no arguments")
}
