package workercmd

import (
	"errors"
	"net"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/worker"
)

// healthConfig holds the settings that let a supervisor notice an unhealthy worker.
type healthConfig struct {
	addr          string
	exitWhenStuck time.Duration
}

func (h *healthConfig) rows() settings.Table {
	return settings.Table{
		workerSetting("health_addr", settings.Row{
			Flag: "health-addr", Arg: "HOST:PORT", Value: settings.Text(&h.addr, settings.CheckListenAddr),
			Doc: "serve the health checks /livez and /readyz over plain HTTP at this address", Example: "127.0.0.1:8080",
		}),
		workerSetting("exit_when_stuck", settings.Row{
			Flag: "exit-when-stuck", Arg: "DURATION", Value: settings.Duration(&h.exitWhenStuck, time.Second, 30*24*time.Hour),
			Doc: "shut down with status 1 if a task is still running this long after it was told to stop", Example: "5m",
		}),
	}
}

// explainError adds an exit status and a hint to the errors of worker.Run that these settings
// cause. It returns other errors, and nil, unchanged.
func (h *healthConfig) explainError(err error) error {
	if errors.Is(err, worker.ErrHandlerStuck) {
		return exit.With(exit.Error, "restart the worker, and find out why the task does not stop", "--exit-when-stuck: %w", err)
	}
	// The health address is the only address that worker.Run binds.
	if netErr, ok := errors.AsType[*net.OpError](err); ok && netErr.Op == "listen" {
		return bind.ListenFailure("health-addr", h.addr, netErr)
	}
	return err
}
