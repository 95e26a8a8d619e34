package main

import (
	"os"
	"runtime/debug"
)

// crashLog is set by the linker in the builds of make test, and is empty in all others. Tests start
// thousands of processes from three languages, and a cluster survives a master's panic. With this
// file, the run fails on a panic even if no test notices it.
var crashLog string

// enableCrashLog has the runtime append a crash to crashLog, which exists only during a test run.
func enableCrashLog() {
	if crashLog == "" {
		return
	}
	if f, err := os.OpenFile(crashLog, os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{}) // the crash still goes to standard error
		_ = f.Close()                                     // the runtime keeps a duplicate
	}
}
