//go:build !linux

package command

import (
	"log/slog"
	"os"
	"os/exec"
	"time"
)

// canConfine is false because sandboxing needs Linux. Config.checkConfinement rejects the options
// that depend on it, so the declarations in this file are only placeholders.
const canConfine = false

type sandbox struct{ namespaceErr error }

func newSandbox([]string, []string) (*sandbox, error) { return nil, nil }

func (*sandbox) warnAboutGaps(*slog.Logger, bool) {}

func (*runner) prepareCmd(cmd *exec.Cmd, _ workspace) (awaitExec func() error, err error) {
	cmd.SysProcAttr = processAttributes()
	return func() error { return nil }, nil
}

func isProgramMissing(error, string) bool { return false }

type account struct{ name, home string }

func lookupAccount(string) (*account, error) { return nil, nil }

func (*account) chown(string) error { return nil }
func (*account) environ() []string  { return nil }

type cgroupParent struct{}

func openCgroupParent(Limits, *cgroupParent) (*cgroupParent, error) { return nil, nil }

func (*cgroupParent) create(string, Limits) (*os.File, error) { return nil, nil }
func (*cgroupParent) kill(string)                             {}
func (*cgroupParent) remove(string, time.Duration)            {}

func findOOMCounter() string { return "" }
