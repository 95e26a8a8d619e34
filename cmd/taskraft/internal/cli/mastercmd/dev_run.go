package mastercmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/supervisor"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// leaderPoll is how often `taskraft dev` asks which master leads.
const leaderPoll = 50 * time.Millisecond

// child is one process of `taskraft dev`.
type child struct {
	name       string
	grpc, raft string // of masters
	http       string
	args       []string
	proc       *supervisor.Child // nil until it is started
}

// dev is a cluster in one terminal.
type dev struct {
	app     *app.App
	dir     string
	kept    bool
	slots   int
	queues  string
	fwpAddr string
	masters []*child
	workers []*child
	addrs   []string
}

func (d *dev) run(ctx context.Context) error {
	c, err := client.New(client.Config{Masters: d.addrs, ClusterKeyFile: d.app.Config.KeyFile})
	if err != nil {
		return err
	}
	defer c.Close()
	home, err := filepath.Abs(d.dir)
	if err != nil {
		return err
	}
	s, err := supervisor.New(d.app.Err, "XDG_CONFIG_HOME="+home) // a context's token is not for this cluster
	if err != nil {
		return err
	}
	startup, failStartup := context.WithCancelCause(ctx)
	defer failStartup(nil)
	start := func(group []*child) error {
		for _, ch := range group {
			gaveUp := func(status string) {
				failStartup(exit.With(exit.Error, "the log lines above show why it exited", "%s exited during startup: %s", ch.name, status))
			}
			if ch.proc, err = s.Start(ctx, supervisor.Spec{Name: ch.name, Args: ch.args, StopTimeout: 2 * devStop, GaveUp: gaveUp}); err != nil {
				return err
			}
		}
		return nil
	}
	defer d.stop(d.masters)
	defer d.stop(d.workers)
	if err := start(d.masters); err != nil {
		return err
	}
	leader, err := firstLeader(startup, c)
	if err != nil {
		return err
	}
	s.EnableRestarts()
	if err := start(d.workers); err != nil {
		return err
	}
	d.summary(leader)
	d.printLeaders(ctx, c, leader)
	d.app.Info("\nstopping …")
	return nil
}

// firstLeader waits for the first leader, however long the masters take to load their data.
func firstLeader(ctx context.Context, c *client.Client) (client.Leader, error) {
	for sleep.For(ctx, leaderPoll) == nil {
		// A linearizable read succeeds once a leader serves.
		_, err := c.Queues(ctx)
		if err == nil {
			return c.Leader(ctx)
		}
		if code := exit.Classify(err).Code; ctx.Err() == nil && code != exit.NoLeader && code != exit.Deadline {
			return client.Leader{}, err
		}
	}
	if errors.Is(context.Cause(ctx), app.ErrInterrupted) {
		return client.Leader{}, exit.Silent(exit.Interrupted)
	}
	return client.Leader{}, context.Cause(ctx)
}

// masterAt returns the name of the master with a gRPC address.
func (d *dev) masterAt(addr string) string {
	for _, m := range d.masters {
		if m.grpc == addr {
			return m.name
		}
	}
	return ""
}

// summary prints where everything is and what to try.
func (d *dev) summary(leader client.Leader) {
	out := d.app.Out
	data := d.dir
	if !d.kept {
		data += " (removed at the end; --keep DIR keeps it)"
	}
	fmt.Fprintf(out, "\n%s and %s are up, data in %s\n\n", phrase.Plural(len(d.masters), "master"), phrase.Plural(len(d.workers), "worker"), data)
	printer := &show.Printer{Out: out, Format: show.Tabular, Color: d.app.UseColor(out)}
	list := show.NewList(printer, "processes", nil, []show.Column[*child]{
		{Head: "NAME", Cell: func(c *child) string { return c.name }},
		{Head: "PID", Right: true, Drop: 2, Cell: func(c *child) string { return fmt.Sprint(c.proc.PID()) }},
		{Head: "WHAT", Cell: func(c *child) string {
			switch {
			case c.grpc == "":
				return "worker, " + phrase.Plural(d.slots, "slot") + ", queue " + d.queues
			case c.grpc == leader.Addr:
				return "master, leader"
			}
			return "master"
		}},
		{Head: "GRPC", Full: true, Cell: func(c *child) string { return c.grpc }},
		{Head: "RAFT", Full: true, Drop: 1, Cell: func(c *child) string { return c.raft }},
		{Head: "HTTP", Full: true, Cell: func(c *child) string {
			if c.http == "" {
				return ""
			}
			return "http://" + c.http
		}},
	})
	leaderPID := 0
	for _, ch := range slices.Concat(d.masters, d.workers) {
		_ = list.Add(ch) // the terminal is gone: the error is of no use
		if ch.grpc != "" && ch.grpc == leader.Addr {
			leaderPID = ch.proc.PID()
		}
	}
	_ = list.Close()
	if d.fwpAddr != "" {
		fmt.Fprintf(out, "\n%s accepts Faktory clients at %s\n", d.masters[0].name, d.fwpAddr)
	}
	flag, then := "", "the others continue"
	if len(d.masters) == 1 {
		then = "it restarts with all its data"
	}
	context, _, _ := d.app.CurrentContext()
	if context != "" || !slices.Contains(strings.Split(app.DefaultMasters, ","), d.addrs[0]) {
		flag = " --masters " + d.addrs[0]
	}
	fmt.Fprintf(out, `
Try in another terminal:
  taskraft submit%s --wait -- echo hello
  taskraft cluster status%s
  kill -9 %d        # the leader: %s

Ctrl-C stops everything.
`, flag, flag, leaderPID, then)
}

// printLeaders prints changes of the leader until ctx ends.
func (d *dev) printLeaders(ctx context.Context, c *client.Client, leader client.Leader) {
	for sleep.For(ctx, leaderPoll) == nil {
		now, err := c.Leader(ctx)
		if err == nil && now.Addr != "" && now.Term > leader.Term {
			d.app.Info("%s is now the leader, in term %d", d.masterAt(now.Addr), now.Term)
			leader = now
		}
	}
}

func (d *dev) stop(group []*child) {
	var procs []*supervisor.Child
	for _, ch := range group {
		procs = append(procs, ch.proc)
	}
	if err := supervisor.Stop(procs...); err != nil {
		d.app.Info("%s", err)
	}
}
