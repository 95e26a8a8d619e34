package accesscmd

import (
	"errors"
	"os/exec"
	"runtime"
	"slices"
	"strings"
)

// browserCommands returns the commands that open their last argument in the user's browser, in
// order of preference.
func browserCommands() [][]string {
	switch runtime.GOOS {
	case "darwin":
		return [][]string{{"open"}}
	case "windows":
		return [][]string{{"rundll32", "url.dll,FileProtocolHandler"}}
	}
	return [][]string{{"xdg-open"}, {"wslview"}, {"x-www-browser"}}
}

// openBrowser opens a file or URL without waiting for the browser. It avoids the usual libraries
// because they start the browser as an ordinary child process, which Ctrl-C would kill and which
// would inherit the token in its environment.
func openBrowser(env []string, target string) error {
	for _, command := range browserCommands() {
		path, err := exec.LookPath(command[0])
		if err != nil {
			continue
		}
		cmd := exec.Command(path, append(slices.Clone(command[1:]), target)...)
		cmd.SysProcAttr = detachedProcAttr()
		cmd.Env = slices.DeleteFunc(slices.Clone(env), func(kv string) bool { return strings.HasPrefix(kv, "TASKRAFT_") })
		if err := cmd.Start(); err != nil {
			return err
		}
		return cmd.Process.Release()
	}
	return errors.New("found no program to open a browser with")
}
