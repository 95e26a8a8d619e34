package main

import (
	"context"
	"os"
	"runtime"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/zones"
)

// version is set by make build. If it is empty, the binary reports the version from its Go build
// information.
var version string

// init pins main to the process's first thread until a command runs. The parent-death signal, with
// which the kernel kills a process when its parent exits, survives an exec only if the first thread
// makes that exec (see tuning.RelaxTimers).
func init() { runtime.LockOSThread() }

func main() {
	enableCrashLog()
	zones.UpdateLocal()
	std := app.IO{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Env: os.Environ(), Process: true}
	os.Exit(cli.Run(context.Background(), os.Args[1:], std, version))
}
