package cli

import (
	"io"
	"runtime"
	"runtime/debug"
	"testing"
	"weak"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
)

// The tests build thousands of command trees. If the trees stay reachable, each garbage collection
// takes seconds.
func TestCommandTreeIsCollected(t *testing.T) {
	a := &app.App{Program: newProgram(), Out: io.Discard, Err: io.Discard}
	if err := a.Execute(t.Context(), []string{"version"}); err != nil {
		t.Fatal(err)
	}
	finished := weak.Make(a)
	runtime.GC()
	if finished.Value() != nil {
		t.Error("a finished command is still reachable")
	}
}

func TestInProcessMasterKeepsGCSettings(t *testing.T) {
	const percent = 123
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	startSoloMaster(t)
	if got := tuning.GCPercent(); got != percent {
		t.Errorf("GOGC is %d, want %d", got, percent)
	}
}
