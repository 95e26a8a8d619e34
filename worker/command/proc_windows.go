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

// canEnterDir reports whether a program can be started in a directory.
func canEnterDir(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

// signalNames has none: a program's end has no signal here.
var signalNames map[syscall.Signal]string

// defaultPassEnv are the worker's variables that every program gets. Without some of them few start.
var defaultPassEnv = []string{
	"PATH", "PATHEXT", "COMSPEC", "SYSTEMROOT", "SYSTEMDRIVE", "WINDIR", "TEMP", "TMP",
	"USERNAME", "USERPROFILE", "APPDATA", "LOCALAPPDATA", "PROGRAMDATA", "PROGRAMFILES", "LANG", "TZ",
}

func isSameVariable(a, b string) bool { return strings.EqualFold(a, b) }
