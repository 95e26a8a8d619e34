package main

import (
	"context"
	"os"
	"runtime"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
)

// version is set by make build; without it the binary says what the go command knows.
var version string

// Until a command runs, main stays on the process's first thread: the kernel ends a program together
// with its parent only as long as it is executed from there (see tuning.RelaxTimers).
func init() { runtime.LockOSThread() }

func main() {
	enableCrashLog()
	std := app.IO{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Env: os.Environ(), Process: true}
	os.Exit(cli.Run(context.Background(), os.Args[1:], std, version))
}
