package clustercmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxLevel = 1<<16 - 1

func clusterFinalizeCommand(a *app.App) *cobra.Command {
	var level uint32
	var levelSet, hold, unhold bool
	return a.Command(app.Spec{
		Use: "finalize [flags]", Short: "Finalize an upgrade by raising the cluster's feature level",
		Long: `Without --level, show the cluster's feature level, the level that each master supports, and
the highest level that all masters support. With --level, raise the cluster's feature level.

The leader finalizes an upgrade by itself seven days after the last master was upgraded. --hold
prevents that for the current upgrade.

Until the upgrade is finalized, old and new masters work together and you can roll any of them
back. The feature level can never be lowered. Once it is raised, an older master exits with
status 13 and cannot start until it is upgraded. The request is rejected unless every master
responds and supports the level.`,
		Example: "  taskraft cluster finalize\n  taskraft cluster finalize --level 8\n  taskraft cluster finalize --hold",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "level", Arg: "N", Value: settings.Int(&level, 1, maxLevel, &levelSet), Doc: "permanently raise the cluster's feature level to N"},
			{Flag: "hold", Value: settings.Switch(&hold), Doc: "do not finalize the current upgrade automatically"},
			{Flag: "unhold", Value: settings.Switch(&unhold), Doc: "undo --hold; an upgrade that is due is finalized within seconds"},
		}),
		Run: func(ctx context.Context, _ []string) error {
			if (levelSet && (hold || unhold)) || (hold && unhold) {
				return exit.With(exit.Usage, "", "give only one of --level, --hold and --unhold")
			}
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				if levelSet {
					return finalize(ctx, a, c, level)
				}
				if hold || unhold {
					if err := c.HoldUpgrade(ctx, hold); err != nil {
						return err
					}
				}
				return printLevels(ctx, a, c)
			})
		},
	})
}

// levelsView is the output of `cluster finalize`.
type levelsView struct {
	Level    uint32        `json:"feature_level"` // the cluster's current level
	Possible uint32        `json:"possible"`      // the highest feature level that all members support
	Masters  []masterLevel `json:"masters"`
	Next     string        `json:"next,omitempty"`
	// FinalizeTime is when the leader will finalize the upgrade by itself.
	FinalizeTime time.Time `json:"finalize_time,omitzero"`
	Held         bool      `json:"held,omitempty"`

	plan string // describes the last two fields
}

type masterLevel struct {
	Name      string `json:"name"`
	Version   string `json:"version,omitempty"`
	Level     uint32 `json:"newest_feature_level"`
	Reachable bool   `json:"reachable"`
}

func finalize(ctx context.Context, a *app.App, c *client.Client, level uint32) error {
	current, err := c.Finalize(ctx, level, false)
	if err != nil {
		return err
	}
	v := &levelsView{Level: current, Possible: current}
	return a.Printer().PrintObject(v, strconv.FormatUint(uint64(current), 10), func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "the cluster is at feature level %d\n", current)
		return err
	})
}

func printLevels(ctx context.Context, a *app.App, c *client.Client) error {
	members, err := c.Members(ctx)
	if err != nil {
		return err
	}
	leader, err := survey.LeaderStatus(ctx, c)
	if err != nil {
		return err
	}
	v := newLevelsView(leader.GetFeatureLevel(), members)
	v.Held, v.plan = leader.GetUpgradeHeld(), healthcheck.DescribeFinalizePlan(leader)
	if at := leader.GetFinalizeTime(); at != nil {
		v.FinalizeTime = at.AsTime()
	}
	return a.Printer().PrintObject(v, strconv.FormatUint(uint64(v.Level), 10), v.describe)
}

// newLevelsView determines the highest feature level that all members support, and the next step of
// the upgrade.
func newLevelsView(clusterLevel uint32, members []*taskraftv1.Member) *levelsView {
	v := &levelsView{Level: clusterLevel}
	var minSupported, maxSupported uint32
	var unreachable, outdated []string
	for i, m := range members {
		l := m.GetFeatureLevel()
		if i == 0 {
			minSupported = l
		}
		minSupported, maxSupported = min(minSupported, l), max(maxSupported, l)
		v.Masters = append(v.Masters, masterLevel{m.GetName(), m.GetVersion(), l, m.GetReachable()})
	}
	for _, m := range v.Masters {
		switch {
		case !m.Reachable:
			unreachable = append(unreachable, m.Name)
		case m.Level < maxSupported:
			outdated = append(outdated, m.Name)
		}
	}
	v.Possible = max(minSupported, clusterLevel)
	switch {
	case len(outdated) > 0:
		v.Next = "upgrade " + strings.Join(outdated, ", ")
	case len(unreachable) > 0:
		v.Next = "start " + strings.Join(unreachable, ", ") + ", or remove it from the cluster"
	case v.Possible > clusterLevel:
		v.Next = fmt.Sprintf("taskraft cluster finalize --level %d (older versions can then no longer join)", v.Possible)
	}
	return v
}

func (v *levelsView) describe(w io.Writer) error {
	pairs := []string{"state", fmt.Sprintf("feature level %d", v.Level)}
	for _, m := range v.Masters {
		text := fmt.Sprintf("version %s, supports level %d", m.Version, m.Level)
		if !m.Reachable {
			text = "does not answer"
		}
		pairs = append(pairs, m.Name, text)
	}
	if v.plan != "" {
		pairs = append(pairs, "plan", v.plan)
	}
	next := v.Next
	if next == "" {
		next = "nothing: the upgrade is finalized"
	}
	return show.Fields(w, append(pairs, "next", next)...)
}
