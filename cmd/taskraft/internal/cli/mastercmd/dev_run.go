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

// leaderPollInterval is how often `taskraft dev` checks which master is the leader.
const leaderPollInterval = 50 * time.Millisecond

// devProcess is a master or worker that `taskraft dev` runs.
type devProcess struct {
	name       string
	grpc, raft string // empty for a worker
	http       string
	args       []string
	proc       *supervisor.Child // nil until it is started
}

// devCluster is the local cluster that `taskraft dev` runs.
type devCluster struct {
	app       *app.App
	dir       string
	keepData  bool
	hasOwnKey bool // the cluster has a key only because the system cannot tell users apart
	slots     int
	queues    string
	fwpAddr   string
	masters   []*devProcess
	workers   []*devProcess
	addrs     []string
}

func (d *devCluster) run(ctx context.Context) error {
	c, err := client.New(client.Config{Masters: d.addrs, ClusterKeyFile: d.app.Config.KeyFile})
	if err != nil {
		return err
	}
	defer c.Close()
	home, err := filepath.Abs(d.dir)
	if err != nil {
		return err
	}
	// hide the user's contexts, whose tokens belong to other clusters
	s, err := supervisor.New(d.app.Err, "XDG_CONFIG_HOME="+home)
	if err != nil {
		return err
	}
	startup, failStartup := context.WithCancelCause(ctx)
	defer failStartup(nil)
	start := func(group []*devProcess) error {
		for _, ch := range group {
			gaveUp := func(status string) {
				failStartup(exit.With(exit.Error, "the log lines above show why it exited", "%s exited during startup: %s", ch.name, status))
			}
			if ch.proc, err = s.Start(ctx, supervisor.Spec{Name: ch.name, Args: ch.args, StopTimeout: 2 * devStopTimeout, GaveUp: gaveUp}); err != nil {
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
	leader, err := awaitFirstLeader(startup, c)
	if err != nil {
		return err
	}
	if d.hasOwnKey { // the data may be from a run without a key, and so still allow plaintext
		if err := c.SetLock(startup, true, false); err != nil {
			return err
		}
	}
	s.EnableRestarts()
	if err := start(d.workers); err != nil {
		return err
	}
	d.printSummary(leader)
	d.printLeaderChanges(ctx, c, leader)
	d.app.Info("\nstopping …")
	return nil
}

// awaitFirstLeader waits for the first leader, however long the masters take to load their data.
func awaitFirstLeader(ctx context.Context, c *client.Client) (client.Leader, error) {
	for sleep.For(ctx, leaderPollInterval) == nil {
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
func (d *devCluster) masterAt(addr string) string {
	for _, m := range d.masters {
		if m.grpc == addr {
			return m.name
		}
	}
	return ""
}

// printSummary prints the processes, their addresses, and some commands to try.
func (d *devCluster) printSummary(leader client.Leader) {
	out := d.app.Out
	data := d.dir
	if !d.keepData {
		data += " (removed at the end; --keep DIR keeps it)"
	}
	fmt.Fprintf(out, "\n%s and %s are up, data in %s\n\n", phrase.Plural(len(d.masters), "master"), phrase.Plural(len(d.workers), "worker"), data)
	printer := &show.Printer{Out: out, Format: show.Tabular, Color: d.app.UseColor(out)}
	list := show.NewList(printer, "processes", nil, []show.Column[*devProcess]{
		{Head: "NAME", Cell: func(c *devProcess) string { return c.name }},
		{Head: "PID", Right: true, Drop: 2, Cell: func(c *devProcess) string { return fmt.Sprint(c.proc.PID()) }},
		{Head: "WHAT", Cell: func(c *devProcess) string {
			switch {
			case c.grpc == "":
				return "worker, " + phrase.Plural(d.slots, "slot") + ", queue " + d.queues
			case c.grpc == leader.Addr:
				return "master, leader"
			}
			return "master"
		}},
		{Head: "GRPC", Full: true, Cell: func(c *devProcess) string { return c.grpc }},
		{Head: "RAFT", Full: true, Drop: 1, Cell: func(c *devProcess) string { return c.raft }},
		{Head: "HTTP", Full: true, Cell: func(c *devProcess) string {
			if c.http == "" {
				return ""
			}
			return "http://" + c.http
		}},
	})
	leaderPID := 0
	for _, ch := range slices.Concat(d.masters, d.workers) {
		_ = list.Add(ch) // a write error could not be shown either
		if ch.grpc != "" && ch.grpc == leader.Addr {
			leaderPID = ch.proc.PID()
		}
	}
	_ = list.Close()
	if d.fwpAddr != "" {
		fmt.Fprintf(out, "\n%s accepts Faktory clients at %s\n", d.masters[0].name, d.fwpAddr)
	}
	if d.hasOwnKey {
		fmt.Fprintf(out, `
This system cannot tell which user connects, so the cluster has a key. Give clients this variable:
  TASKRAFT_CLUSTER_KEY_FILE=%s
If nobody else uses this machine, taskraft dev --same-user=false needs no key.
`, d.app.Config.KeyFile)
	}
	flag, afterKill := "", "the others continue"
	if len(d.masters) == 1 {
		afterKill = "it restarts with all its data"
	}
	contextName, _, _ := d.app.CurrentContext()
	if contextName != "" || !slices.Contains(strings.Split(app.DefaultMasters, ","), d.addrs[0]) {
		flag = " --masters " + d.addrs[0]
	}
	fmt.Fprintf(out, `
Try in another terminal:
  taskraft submit%s --wait -- echo hello
  taskraft cluster status%s
  kill -9 %d        # the leader: %s

Ctrl-C stops everything.
`, flag, flag, leaderPID, afterKill)
}

// printLeaderChanges prints each change of leader until ctx is canceled.
func (d *devCluster) printLeaderChanges(ctx context.Context, c *client.Client, leader client.Leader) {
	for sleep.For(ctx, leaderPollInterval) == nil {
		current, err := c.Leader(ctx)
		if err == nil && current.Addr != "" && current.Term > leader.Term {
			d.app.Info("%s is now the leader, in term %d", d.masterAt(current.Addr), current.Term)
			leader = current
		}
	}
}

func (d *devCluster) stop(group []*devProcess) {
	var procs []*supervisor.Child
	for _, ch := range group {
		procs = append(procs, ch.proc)
	}
	if err := supervisor.Stop(procs...); err != nil {
		d.app.Info("%s", err)
	}
}
