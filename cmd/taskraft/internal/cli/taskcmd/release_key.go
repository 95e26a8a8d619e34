package taskcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func taskReleaseKeyCommand(a *app.App) *cobra.Command {
	const example = "taskraft task release-key order-17"
	return a.Command(app.Spec{
		Use: "release-key KEY… [flags]", Short: "Release idempotency keys before they expire",
		Long: `Release idempotency keys (--request-id), so that the next submit with such a key creates a new
task. The tasks are not affected. Make sure that no producer still repeats the first submit,
because that would create a task too. A key that several queues or kinds use stays.`,
		Example: "  taskraft task delete 1042\n  " + example,
		Rows:    a.Config.ClientRows(),
		Args: func(_ *cobra.Command, keys []string) []settings.Problem {
			if len(keys) == 0 {
				return app.MissingArg("KEY", example)
			}
			return nil
		},
		Run: func(ctx context.Context, keys []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				failures := fanout.Failures{App: a, ArgCount: len(keys)}
				release := func(ctx context.Context, key string) error { return releaseKey(ctx, c, key) }
				err := fanout.WithoutResult(a, release, func(key string, err error) error {
					if err == nil {
						a.Info("key %s released", phrase.Quoted(key))
					}
					return failures.Add(ctx, key, err)
				}).Run(ctx, a, slices.Values(keys))
				return failures.Result(err)
			})
		},
	})
}

func releaseKey(ctx context.Context, c *client.Client, key string) error {
	released, err := c.ReleaseKeys(ctx, key)
	if err != nil {
		return fmt.Errorf("key %s: %w", phrase.Quoted(key), err)
	}
	if released == 0 {
		return exit.With(exit.NotFound, "check the key, or submit with another one",
			"key %s was not released: it is unknown or has expired, you cannot submit to its queue, or several queues or kinds use it", phrase.Quoted(key))
	}
	return nil
}
