package workercmd

import (
	"path/filepath"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/worker/command"
)

// confineConfig holds the settings that sandbox a worker's commands, and the user that the commands
// run as.
type confineConfig struct {
	confine, cgroup bool
	read, write     []string
	runAs           string

	readRow, writeRow *settings.Row
}

func (c *confineConfig) rows() settings.Table {
	c.readRow = workerSetting("allow_read", settings.Row{
		Flag: "allow-read", Arg: "PATH", List: true, Value: settings.Paths(&c.read),
		Doc: "file or directory that sandboxed commands can read and execute; may be repeated", Example: "/srv/sources",
	})
	c.writeRow = workerSetting("allow_write", settings.Row{
		Flag: "allow-write", Arg: "PATH", List: true, Value: settings.Paths(&c.write),
		Doc: "file or directory that sandboxed commands can also write to; may be repeated", Example: "/srv/results",
	})
	return settings.Table{
		workerSetting("confine", settings.Row{
			Flag: "confine", Value: settings.Switch(&c.confine),
			Doc: "sandbox each command to its own directory and the system's programs (Linux 5.13 or later)",
		}),
		c.readRow, c.writeRow,
		workerSetting("run_as", settings.Row{
			Flag: "run-as", Arg: "USER[:GROUP]", Value: settings.Text(&c.runAs, nil),
			Doc: "user to run commands as; the worker must be started as root (Linux)", Example: "builder",
		}),
		workerSetting("cgroup", settings.Row{
			Flag: "cgroup", Value: settings.Switch(&c.cgroup),
			Doc: "run each command in its own cgroup, so that all of its child processes are killed with it (Linux)",
		}),
	}
}

// check reports settings that have no effect without --confine or --cgroup.
func (c *confineConfig) check(processLimitRow *settings.Row, hasProcessLimit bool) []settings.Problem {
	var out []settings.Problem
	for _, paths := range []struct {
		row *settings.Row
		of  []string
	}{{c.readRow, c.read}, {c.writeRow, c.write}} {
		if len(paths.of) > 0 && !c.confine {
			out = append(out, settings.Problem{
				Where: paths.row.Where(), Problem: "given without --confine: commands have the worker's own file access",
				Want: "--confine too", Do: "add --confine",
			})
		}
	}
	if hasProcessLimit && !c.cgroup {
		out = append(out, settings.Problem{Where: processLimitRow.Where(), Problem: "given without --cgroup, which enforces it", Want: "--cgroup too", Do: "add --cgroup"})
	}
	return out
}

// apply copies the settings into cfg, with absolute paths.
func (c *confineConfig) apply(cfg *command.Config) error {
	cfg.Confine = c.confine
	cfg.RunAs = c.runAs
	cfg.ControlGroup = c.cgroup
	for _, paths := range []struct {
		from []string
		to   *[]string
	}{{c.read, &cfg.AllowRead}, {c.write, &cfg.AllowWrite}} {
		for _, path := range paths.from {
			abs, err := filepath.Abs(path)
			if err != nil {
				return err
			}
			*paths.to = append(*paths.to, abs)
		}
	}
	return nil
}
