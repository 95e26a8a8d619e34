package main

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"reflect"
	"runtime"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// pollInterval is how often a trial asks for a state that it cannot wait for.
const pollInterval = 20 * time.Millisecond

// operation prepares its state, does its work inside trial.timed, and checks its result.
type operation func(t *trial)

// cost is the CPU time of an operation.
type cost struct {
	caller time.Duration // in the SDK or the CLI, with its workers and their child processes
	master time.Duration
}

func (c cost) total() time.Duration { return c.caller + c.master }

// trial is one run of an operation. Its first failure cancels ctx, so an operation can go on
// without a check after each call: the remaining calls fail immediately.
type trial struct {
	*testMaster
	ctx        context.Context
	fail       context.CancelCauseFunc
	queue      string        // a queue that no other trial uses
	programCPU time.Duration // the CPU time of the programs that have exited
	cost       cost
}

func (m *testMaster) runTrial(ctx context.Context, run operation) (cost, error) {
	m.trials++
	t := &trial{testMaster: m, queue: fmt.Sprintf("trial-%d", m.trials)}
	t.ctx, t.fail = context.WithCancelCause(ctx)
	defer t.fail(nil)
	run(t)
	return t.cost, context.Cause(t.ctx)
}

// timed adds the CPU time that this process, its programs and the master use during work to the
// cost of the trial.
func (t *trial) timed(work func()) {
	runtime.GC() // or work would pay for the garbage of its preparation
	before := t.usedCPU()
	work()
	after := t.usedCPU()
	t.cost.caller += after.caller - before.caller
	t.cost.master += after.master - before.master
}

func (t *trial) usedCPU() cost {
	used := cost{caller: t.programCPU + localcluster.CPUTime(os.Getpid()), master: localcluster.CPUTime(t.Process().PID())}
	for _, s := range t.scripts {
		used.caller += treeCPU(s.cmd.Process.Pid)
	}
	return used
}

// check fails the trial if err is not nil.
func (t *trial) check(err error) {
	if err != nil {
		t.fail(err)
	}
}

// must returns a call's value, and fails the trial if the call has failed.
func (t *trial) must[V any](value V, err error) V {
	t.check(err)
	return value
}

// collect returns the values of an iterator up to its first error, which fails the trial.
func (t *trial) collect[V any](values iter.Seq2[V, error]) []V {
	var all []V
	for value, err := range values {
		if err != nil {
			t.fail(err)
			break
		}
		all = append(all, value)
	}
	return all
}

// expect fails the trial if a result is wrong.
func (t *trial) expect[V any](subject string, got, want V) {
	if !reflect.DeepEqual(got, want) {
		t.fail(fmt.Errorf("wrong %s: got %.200s, want %.200s", subject, fmt.Sprint(got), fmt.Sprint(want)))
	}
}

// await polls until a condition holds.
func (t *trial) await(description string, holds func() bool) {
	t.check(localcluster.Poll(t.ctx, pollInterval, description, holds))
}

// filter returns the filter that selects the tasks of the trial's queue.
func (t *trial) filter() string { return "queue=" + t.queue }

// expectTasks checks how many tasks of the trial's queue are in a state.
func (t *trial) expectTasks(state taskraftv1.TaskState, want int) {
	t.expect("number of "+state.String()+" tasks", len(t.collect(t.client.List(t.ctx, t.filter()+" state="+state.String()))), want)
}

// expectSubmitted checks that the trial's queue has a waiting task for each order.
func (t *trial) expectSubmitted() { t.expectTasks(taskraftv1.TaskState_READY, len(t.orders)) }

// writeFile writes a file into the master's directory, and returns its path.
func (t *trial) writeFile(name string, data []byte) string {
	t.check(os.WriteFile(t.path(name), data, 0o600))
	return t.path(name)
}

// command returns a command whose environment names the master.
func (m *testMaster) command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "XDG_CONFIG_HOME=" + m.cluster.Dir(), "PYTHONPATH=sdk/python",
		"TASKRAFT_MASTERS=" + m.GRPC, "TASKRAFT_HTTP=" + m.HTTP,
	}
	return cmd
}

// runProgram runs a program to its end, and returns its standard output. The output goes to a file,
// because reading a pipe would add to the CPU time of this process.
func (t *trial) runProgram(argv ...string) []byte {
	output := t.must(os.Create(t.path("stdout")))
	defer output.Close()
	var messages bytes.Buffer
	cmd := t.command(t.ctx, argv...)
	cmd.Stdout, cmd.Stderr = output, &messages
	if err := cmd.Run(); err != nil {
		t.fail(fmt.Errorf("run %.200s: %w\n%.2000s", cmd, err, &messages))
		return nil
	}
	t.programCPU += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return t.must(os.ReadFile(output.Name()))
}
