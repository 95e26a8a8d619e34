package accesscmd

import (
	"errors"
	"os/exec"
	"runtime"
	"slices"
	"strings"
)

// browserCommands open what stands behind them in the user's browser; the first that is there.
func browserCommands() [][]string {
	switch runtime.GOOS {
	case "darwin":
		return [][]string{{"open"}}
	case "windows":
		return [][]string{{"rundll32", "url.dll,FileProtocolHandler"}}
	}
	return [][]string{{"xdg-open"}, {"wslview"}, {"x-www-browser"}}
}

// openBrowser opens a file or an address, and does not wait. Libraries for it start the browser as a
// part of this command: Ctrl-C would end it, too, and it would have the token in its environment.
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
