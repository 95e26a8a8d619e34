package mastercmd

import (
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// healingRows returns the settings of the repairs that a master makes without an operator.
func (m *masterConfig) healingRows() settings.Table {
	defaults := cluster.DefaultConfig()
	return settings.Table{
		app.Setting("master.auto_join", settings.Row{
			Flag: "auto-join", Value: settings.Switch(&m.autoJoin),
			Doc: "on the first start, join the cluster of the other masters in --peers if they have already formed one",
		}),
		app.Setting("master.auto_rejoin", settings.Row{
			Flag: "auto-rejoin", Default: "true", Value: settings.Switch(&m.autoRejoin),
			Doc: "if the data is damaged beyond repair and the other masters have a quorum, set it aside and rejoin as a new member",
		}),
		app.Setting("master.remove_replaced_after", settings.Row{
			Flag: "remove-replaced-after", Arg: "DURATION", Default: settings.ShortDuration(defaults.RemoveReplacedAfter), Value: settings.Duration(&m.removeReplacedAfter, 0, 30*24*time.Hour),
			Doc: "remove a member that has been down for this long if a new master has joined meanwhile; 0s never removes one",
		}),
		app.Setting("master.scrub_rate", settings.Row{
			Flag: "scrub-rate", Arg: "SIZE", Default: settings.FormatSize(defaults.ScrubRate), Value: settings.Size(&m.scrubRate, 0, 1<<30),
			Doc: "amount of data per second to read back in the background, to find and repair damage; 0B disables scrubbing",
		}),
		app.Setting("master.scrub_interval", settings.Row{
			Flag: "scrub-interval", Arg: "DURATION", Default: settings.ShortDuration(defaults.ScrubInterval), Value: settings.Duration(&m.scrubInterval, time.Second, 30*24*time.Hour),
			Doc: "pause between two scrubs of the data directory",
		}),
	}
}
