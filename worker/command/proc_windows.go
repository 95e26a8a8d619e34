package command

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
)

const (
	hasFileModes   = false
	pathSeparators = `/\`
)

// withExtension returns an absolute path with the extension that PATHEXT gives it.
func withExtension(path string) string {
	if found, err := exec.LookPath(path); err == nil {
		return found
	}
	return path
}

// canEnterDir reports whether a command can be started in dir.
func canEnterDir(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

// signalNames is empty, because Windows processes do not exit with signals.
var signalNames map[syscall.Signal]string

// defaultPassEnv lists the worker's environment variables that every command inherits. Few programs
// start without them.
var defaultPassEnv = []string{
	"PATH", "PATHEXT", "COMSPEC", "SYSTEMROOT", "SYSTEMDRIVE", "WINDIR", "TEMP", "TMP",
	"USERNAME", "USERPROFILE", "APPDATA", "LOCALAPPDATA", "PROGRAMDATA", "PROGRAMFILES", "LANG", "TZ",
}

func isSameVariable(a, b string) bool { return strings.EqualFold(a, b) }
