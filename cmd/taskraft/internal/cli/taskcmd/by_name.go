package taskcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// argParser is the type of app.Spec.Args.
type argParser = func(*cobra.Command, []string) []settings.Problem

const requestIDDoc = "instead of an ID: the newest task that was submitted with this request id, in any state"

// taskSelector holds the flags that name a task instead of an ID.
type taskSelector struct {
	uniqueKey, requestID string
	scope                client.KeyScope
}

func (s *taskSelector) rows() settings.Table {
	requestID := &settings.Row{
		Flag: "request-id", Arg: "NAME", Whole: true, Value: settings.Text(&s.requestID, checkNotBlank),
		Doc: requestIDDoc, Example: "order-17",
	}
	return append(settings.Table{uniqueKeyRow(&s.uniqueKey), requestID}, keyScopeRows(&s.scope, "--unique or --request-id")...)
}

// args returns a parser that leaves the arguments to parseIDs, unless a flag names the task. It then sets
// ids to the single id 0.
func (s *taskSelector) args(ids *[]uint64, parseIDs argParser) argParser {
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		hasKey, hasName := cmd.Flags().Changed("unique"), cmd.Flags().Changed("request-id")
		switch {
		case hasKey && hasName:
			return []settings.Problem{{Where: "--request-id", Problem: "cannot be combined with --unique", Do: "give one of them"}}
		case !hasKey && !hasName:
			return append(parseIDs(cmd, args), checkKeyScope(cmd)...)
		case len(args) > 0 && hasKey:
			return []settings.Problem{{Where: "--unique", Problem: "cannot be combined with an ID", Do: "give one of them"}}
		case len(args) > 0:
			return []settings.Problem{{Where: "--request-id", Problem: "cannot be combined with an ID", Do: "give one of them"}}
		}
		*ids = []uint64{0}
		return nil
	}
}

// get returns the task with an id, or the one that the flags name if id is 0.
func (s *taskSelector) get(ctx context.Context, a *app.App, c *client.Client, id uint64, opts ...client.ReadOption) (*taskraftv1.Task, error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	opts = append([]client.ReadOption{client.WithKeyScope(s.scope)}, opts...)
	switch {
	case id != 0:
		return c.Get(ctx, id, opts...)
	case s.requestID != "":
		return c.FindByRequestID(ctx, s.requestID, opts...)
	}
	return c.Find(ctx, s.uniqueKey, opts...)
}

// resolve replaces the id 0 with that of the task which the flags name.
func (s *taskSelector) resolve(ctx context.Context, a *app.App, c *client.Client, ids []uint64) error {
	if ids[0] != 0 {
		return nil
	}
	t, err := s.get(ctx, a, c, 0)
	ids[0] = t.GetId()
	return err
}

// checkName rejects whatever else selects tasks beside --request-id, except for the name's scope.
func (f *bulkFlags) checkName(args []string) []settings.Problem {
	nameOnly := client.TaskFilter{RequestID: f.filter.RequestID, Queue: f.filter.Queue, Kind: f.filter.Kind}
	if len(args) == 0 && !f.all && !f.dryRun && f.String() == nameOnly.String() {
		return nil
	}
	return []settings.Problem{{
		Where: "--request-id", Problem: "names one task, so it cannot be combined with an ID, --all, --dry-run or filters other than --queue and --kind",
		Do: "remove those, or select all tasks that have the name with --filter request_id=NAME",
	}}
}

// resolveName replaces the id 0 with that of the task which --request-id names.
func (f *bulkFlags) resolveName(ctx context.Context, a *app.App, ids []uint64) error {
	if f.filter.RequestID == "" {
		return nil
	}
	s := taskSelector{requestID: f.filter.RequestID, scope: client.KeyScope{Queue: f.filter.Queue, Kind: f.filter.Kind}}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return s.resolve(ctx, a, c, ids) })
}
