package main

import (
	"os"
	"runtime/debug"
)

// crashLog is the path of a file that collects crash reports. The linker sets it in the builds of
// make test, and it is empty in all others. Tests start thousands of processes from three
// languages, and a cluster survives a master's panic. The file makes the test run fail on a panic
// even if no test notices the panic.
var crashLog string

// enableCrashLog makes the runtime append crash reports to crashLog. That file exists only during a
// test run.
func enableCrashLog() {
	if crashLog == "" {
		return
	}
	if f, err := os.OpenFile(crashLog, os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{}) // the crash still goes to standard error
		_ = f.Close()                                     // the runtime has duplicated the descriptor
	}
}
