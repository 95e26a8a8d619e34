//go:build !linux

package command

import (
	"log/slog"
	"os"
	"os/exec"
	"time"
)

// Other systems have nothing that programs could be confined with: Config.check refuses to try.
const canConfine = false

type confinement struct{ notIsolated error }

func newConfinement([]string, []string) (*confinement, error) { return nil, nil }

func (*confinement) warn(*slog.Logger, bool) {}

func (*runner) prepare(cmd *exec.Cmd, _ place) (settle func() error, err error) {
	cmd.SysProcAttr = processAttributes()
	return func() error { return nil }, nil
}

func isMissing(error, string) bool { return false }

type account struct{ name, home string }

func findAccount(string) (*account, error) { return nil, nil }

func (*account) own(string) error  { return nil }
func (*account) environ() []string { return nil }

type groups struct{}

func openGroups(Limits, *groups) (*groups, error) { return nil, nil }

func (*groups) begin(string, Limits) (*os.File, error) { return nil, nil }
func (*groups) kill(string)                            {}
func (*groups) end(string, time.Duration)              {}

func findOOMCounter() string { return "" }
