package submitcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// broadcastFlags are the flags of `taskraft submit` that configure a broadcast.
type broadcastFlags struct {
	selector    selectorValue
	acks        acksValue
	lateJoiners bool
}

func (f *broadcastFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "broadcast", Arg: "LABEL=VALUE,…|all", List: true, Value: &f.selector, Doc: "run the task once on every worker that has these labels, or on all workers", Example: "role=web"},
		{Flag: "acks", Arg: "all|any|N", Default: "all", Value: &f.acks, Doc: "broadcast: number of acknowledgements required to succeed"},
		{Flag: "late-joiners", Value: settings.Switch(&f.lateJoiners), Doc: "broadcast: include workers that join before the deadline"},
	}
}

// check reports flags that require --broadcast but were given without it.
func (f *broadcastFlags) check() []settings.Problem {
	if f.selector.isSet {
		return nil
	}
	var out []settings.Problem
	for _, x := range []struct {
		flag  string
		given bool
	}{{"acks", f.acks.n > 0}, {"late-joiners", f.lateJoiners}} {
		if x.given {
			out = append(out, settings.Problem{Where: "--" + x.flag, Problem: "given without --broadcast", Want: "--broadcast too", Do: "add --broadcast role=web, or all"})
		}
	}
	return out
}

func (f *broadcastFlags) broadcast(deadline time.Duration) *client.Broadcast {
	if !f.selector.isSet {
		return nil
	}
	return &client.Broadcast{Selector: f.selector.labels, Require: f.acks.n, Deadline: deadline, LateJoiners: f.lateJoiners}
}

// selectorValue is the value of --broadcast: LABEL=VALUE pairs, or "all".
type selectorValue struct {
	labels map[string]string
	isSet  bool
}

func (v *selectorValue) Set(texts []string) error {
	v.isSet = true
	if len(texts) == 1 && texts[0] == "all" {
		return nil
	}
	return settings.Pairs(&v.labels, 16).Set(texts)
}

func (v *selectorValue) String() string {
	if v.isSet && len(v.labels) == 0 {
		return "all"
	}
	return phrase.LabelText(v.labels)
}

// acksValue is the value of --acks: "all" (stored as 0), "any" or a number.
type acksValue struct{ n int }

func (v *acksValue) Set(texts []string) error {
	switch texts[0] {
	case "all":
		v.n = 0
	case "any":
		v.n = 1
	default:
		n, err := strconv.Atoi(texts[0])
		if err != nil || n < 1 || n > 1_000_000 {
			return &settings.Invalid{Problem: "not a number of workers", Want: "all, any, or 1 to 1000000"}
		}
		v.n = n
	}
	return nil
}

func (v *acksValue) String() string {
	switch v.n {
	case 0:
		return "all"
	case 1:
		return "any"
	}
	return strconv.Itoa(v.n)
}

// BroadcastCommand returns `taskraft broadcast`.
func BroadcastCommand(a *app.App) *cobra.Command {
	var ids []uint64
	return a.Group("broadcast", "Inspect broadcasts",
		a.Command(app.Spec{
			Use: "get ID [flags]", Short: "Show a broadcast and each worker's result",
			Example: "  taskraft broadcast get 1042\n  taskraft broadcast get 1042 -o json |\n    jq -r '.targets[] | select(.state != \"TARGET_ACKED\") | .worker_id'",
			Rows:    a.DataRows(),
			Args: func(cmd *cobra.Command, args []string) []settings.Problem {
				if len(args) > 1 {
					return []settings.Problem{{Where: "argument ID", Problem: "too many", Got: phrase.Quoted(args[1]), Want: "one id", Do: "remove it"}}
				}
				return taskarg.IDArgs(&ids, "taskraft broadcast get 1042")(cmd, args)
			},
			Run: func(ctx context.Context, _ []string) error {
				return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
					callCtx, cancel := a.CallContext(ctx)
					defer cancel()
					t, targets, err := c.Targets(callCtx, ids[0])
					if err != nil {
						return err
					}
					return errors.Join(loadTargetResults(ctx, a, c, targets), printBroadcast(a, t, targets))
				})
			},
		}))
}

// loadTargetResults downloads the targets' large results, unless the output format is meant for
// humans.
func loadTargetResults(ctx context.Context, a *app.App, c *client.Client, targets []*taskraftv1.Target) error {
	for _, x := range targets {
		if x.GetResultBlob() == "" || a.Printer().IsHumanReadable() {
			continue
		}
		t, err := taskview.LoadBlobs(ctx, a, c, &taskraftv1.Task{Id: x.GetTask(), ResultBlob: x.GetResultBlob()})
		if err != nil {
			return err
		}
		x.Result, x.ResultBlob = t.GetResult(), t.GetResultBlob()
	}
	return nil
}

// printBroadcast prints a broadcast and its targets.
func printBroadcast(a *app.App, t *taskraftv1.Task, targets []*taskraftv1.Target) error {
	all := &taskraftv1.GetBroadcastResponse{Task: t, Targets: targets}
	return a.Printer().PrintObject(all, taskview.FormatID(t), func(w io.Writer) error {
		spec, b := t.GetSpec().GetBroadcast(), t.GetBroadcast()
		to := "all workers"
		if len(spec.GetSelector()) > 0 {
			to = "workers with " + show.Clean(phrase.LabelText(spec.GetSelector()))
		}
		late := ""
		if spec.GetLateJoiners() {
			late = "until the deadline"
		}
		if err := show.Fields(w,
			"broadcast", taskview.FormatID(t),
			"state", t.GetState().String(),
			"reason", show.Clean(t.GetReason()),
			"error", show.Clean(t.GetError()),
			"to", to,
			"required", (&acksValue{int(spec.GetRequire())}).String(),
			"late joiners", late,
			"submitted", phrase.Timestamp(t.GetSubmitTime()),
			"deadline", phrase.Timestamp(b.GetDeadline()),
			"ended", phrase.Timestamp(t.GetFinishTime()),
			"workers", taskview.DescribeTargets(&taskraftv1.BroadcastState{Acked: b.GetAcked(), Failed: b.GetFailed(), Open: b.GetOpen(), Targets: b.GetTargets()}),
		); err != nil {
			return err
		}
		return listTargets(a, t, targets)
	})
}

// listTargets prints one line per worker.
func listTargets(a *app.App, t *taskraftv1.Task, targets []*taskraftv1.Target) error {
	list := newTargetList(a, t)
	for _, target := range targets {
		if err := list.Add(target); err != nil {
			return err
		}
	}
	return list.Close()
}

func newTargetList(a *app.App, t *taskraftv1.Task) *show.List[*taskraftv1.Target] {
	type T = *taskraftv1.Target
	return show.NewList(a.Printer(), "targets", T.GetWorkerId, []show.Column[T]{
		{Head: "WORKER", Cell: T.GetWorkerId, Full: true},
		{Head: "STATE", Cell: targetState, Tint: targetColor},
		{Head: "TASK", Drop: 1, Right: true, Cell: func(x T) string { return phrase.NonZero(x.GetTask()) }},
		{Head: "ATTEMPT", Drop: 2, Right: true, Cell: func(x T) string { return fmt.Sprintf("%d/%d", x.GetAttempts(), t.GetSpec().GetMaxAttempts()) }},
		{Head: "FENCE", Right: true, Wide: true, Cell: func(x T) string { return phrase.NonZero(x.GetFence()) }},
		{Head: "TOOK", Drop: 3, Right: true, Cell: func(x T) string {
			if x.GetFinishTime() == nil {
				return ""
			}
			return show.Duration(x.GetFinishTime().AsTime().Sub(t.GetSubmitTime().AsTime()))
		}},
		{Head: "SAYS", Room: 30, Cell: targetResultText},
	})
}

// targetState returns the target's state in lower case, such as "acked".
func targetState(x *taskraftv1.Target) string {
	return strings.ToLower(strings.TrimPrefix(x.GetState().String(), "TARGET_"))
}

func targetColor(x *taskraftv1.Target) int {
	switch x.GetState() {
	case taskraftv1.TargetState_TARGET_ACKED:
		return show.Green
	case taskraftv1.TargetState_TARGET_FAILED, taskraftv1.TargetState_TARGET_GONE:
		return show.Red
	case taskraftv1.TargetState_TARGET_DELIVERED:
		return show.Yellow
	}
	return show.Faint
}

// targetResultText summarizes a worker's response: its error, the stdout of its program, or a
// description of its result.
func targetResultText(x *taskraftv1.Target) string {
	if x.GetError() != "" {
		return x.GetError()
	}
	var r taskwait.ProgramResult
	if json.Unmarshal(x.GetResult(), &r) == nil && x.GetResultContentType() == taskarg.JSONType {
		return strings.TrimSpace(r.Stdout)
	}
	if len(x.GetResult()) == 0 {
		return cmp.Or(taskview.DescribeBlobs(x.GetResultBlob()), x.GetReason())
	}
	return strings.TrimSpace(taskview.DescribeBytes(x.GetResult(), x.GetResultContentType()))
}

// waitBroadcast polls at minPollInterval after a change, and doubles the interval up to
// maxPollInterval while nothing changes.
const (
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = time.Second
)

// waitBroadcast prints each worker's response as it arrives, until the broadcast has finished. On a
// terminal it keeps a table up to date, and elsewhere it prints one line for each worker. In a
// machine-readable format it prints only the finished broadcast.
func waitBroadcast(ctx context.Context, a *app.App, c *client.Client, id uint64) error {
	display := &broadcastDisplay{app: a, liveTable: app.IsTerminal(a.Out) && a.Printer().IsHumanReadable(), printed: make(map[string]taskraftv1.TargetState)}
	interval := minPollInterval
	for {
		callCtx, cancel := a.CallContext(ctx)
		t, targets, err := c.Targets(callCtx, id)
		timedOut := callCtx.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case err != nil && !timedOut:
			return taskwait.WaitError(ctx, err, id)
		case err != nil && errors.Is(err, client.ErrNoLeader):
			a.Info("no leader for %s; still waiting for broadcast %d", a.Config.CallTimeout, id)
		case err == nil:
			changed, err := display.update(t, targets)
			if err != nil {
				return err
			}
			if t.GetFinishTime() != nil {
				return cmp.Or(loadTargetResults(ctx, a, c, targets), display.printOutcome(t, targets))
			}
			interval = min(2*interval, maxPollInterval)
			if changed {
				interval = minPollInterval
			}
		}
		if err := sleep.For(ctx, interval); err != nil {
			return taskwait.WaitError(ctx, err, id)
		}
	}
}

// broadcastDisplay prints the progress of a broadcast for waitBroadcast.
type broadcastDisplay struct {
	app *app.App
	// liveTable is set if the output is a table that is redrawn on a terminal.
	liveTable bool
	printed   map[string]taskraftv1.TargetState // the last state seen, by worker id
	drawnRows int                               // the height of the table on the terminal
}

// update prints the changes since the last call, and reports whether any target has changed.
func (b *broadcastDisplay) update(t *taskraftv1.Task, targets []*taskraftv1.Target) (bool, error) {
	changed := false
	for _, x := range targets {
		if b.printed[x.GetWorkerId()] == x.GetState() {
			continue
		}
		b.printed[x.GetWorkerId()] = x.GetState()
		changed = true
		if !b.liveTable && b.app.Printer().IsHumanReadable() && x.GetFinishTime() != nil {
			if _, err := fmt.Fprintf(b.app.Out, "%s  %s  %s\n", x.GetWorkerId(), targetState(x), show.Clean(targetResultText(x))); err != nil {
				return true, err
			}
		}
	}
	if changed && b.liveTable {
		return true, b.redraw(t, targets)
	}
	return changed, nil
}

// redraw replaces the table on the terminal.
func (b *broadcastDisplay) redraw(t *taskraftv1.Task, targets []*taskraftv1.Target) error {
	if b.drawnRows > 0 {
		fmt.Fprintf(app.RawTerminal(b.app.Out), "\x1b[%dA\x1b[J", b.drawnRows)
	}
	b.drawnRows = len(targets) + 1
	return listTargets(b.app, t, targets)
}

// printOutcome prints the outcome of a finished broadcast, including the workers that have not
// responded. It returns an error unless the broadcast succeeded.
func (b *broadcastDisplay) printOutcome(t *taskraftv1.Task, targets []*taskraftv1.Target) error {
	if !b.app.Printer().IsHumanReadable() {
		return errors.Join(printBroadcast(b.app, t, targets), taskwait.StateError(t))
	}
	for _, x := range targets {
		if !b.liveTable && x.GetFinishTime() == nil {
			fmt.Fprintf(b.app.Out, "%s  %s\n", x.GetWorkerId(), targetState(x))
		}
	}
	n := t.GetBroadcast()
	if t.GetState() == taskraftv1.TaskState_SUCCEEDED {
		b.app.Info("%d of %s acknowledged", n.GetAcked(), phrase.Plural(int(n.GetTargets()), "worker"))
	}
	return taskwait.StateError(t)
}
