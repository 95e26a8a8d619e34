package cli

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestListOfTheWrongStoreFails(t *testing.T) {
	run(t, "snapshot", "list", "--store", t.TempDir()).wantCode(t, exit.Data, "has no backups")
}
