package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func main() {
	m := new(virtualMachine)
	flag.StringVar(&m.dir, "dir", ".data/guest", "directory with the kernel and the disk")
	only := flag.String("only", "", "play only the faults whose names contain this text")
	flag.Parse()
	if err := runFaults(context.Background(), m, *only); err != nil {
		fmt.Fprintf(os.Stderr, "guest: %v; its console and disk are in %s\n", err, m.dir)
		os.Exit(1)
	}
}

// fault is a step of inside.sh, optionally followed by a restart of the machine and a step that checks the outcome.
type fault struct {
	name, step string
	restart    func(*virtualMachine, context.Context) error
	check      string
}

var faults = []fault{
	{name: "every process crashes", step: "signal_all ABRT"},
	{name: "every process gets a stray SIGTERM", step: "signal_all TERM"},
	{name: "the kernel kills a master for memory", step: "oom_master"},
	{name: "the kernel kills a command for memory", step: "oom_command"},
	{name: "reboot during a task", step: "start_slow_task default", restart: (*virtualMachine).reboot, check: "slow_task_ran_once"},
	{name: "power cut", step: "write_output", restart: powerOutage(0), check: "output_is_whole"},
	{name: "reboot during a user's task", step: "start_slow_task own", restart: (*virtualMachine).reboot, check: "slow_task_ran_once"},
	{name: "second power cut", step: "write_output", restart: powerOutage(0), check: "output_is_whole"},
	{name: "power cut of eight hours", step: "true", restart: powerOutage(8 * time.Hour), check: "timers_hold"},
	{name: "the clock steps", step: "step_clock"},
	{name: "wrong settings", step: "wrong_settings"},
}

// powerOutage returns a restart function that cuts the power. The guest's clock shows that the
// outage lasted for d.
func powerOutage(d time.Duration) func(*virtualMachine, context.Context) error {
	return func(m *virtualMachine, ctx context.Context) error {
		m.cutPower()
		m.clockAhead += d
		return m.boot(ctx)
	}
}

func runFaults(ctx context.Context, m *virtualMachine, only string) error {
	defer m.cutPower()
	if err := m.boot(ctx); err != nil {
		return err
	}
	if err := m.runStep("set_up"); err != nil {
		return err
	}
	for _, f := range faults {
		if !strings.Contains(f.name, only) {
			continue
		}
		fmt.Println("guest:", f.name)
		if err := f.inject(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return checkAcknowledged(m)
}

func (f fault) inject(ctx context.Context, m *virtualMachine) error {
	if err := m.runStep(f.step); err != nil {
		return err
	}
	if f.restart != nil {
		if err := f.restart(m, ctx); err != nil {
			return err
		}
		if err := m.runStep(f.check); err != nil {
			return err
		}
	}
	return m.runStep("recovered")
}

// ackPattern matches the id of an acknowledged task. It requires a closing bracket, because a power
// cut can truncate a line.
var ackPattern = regexp.MustCompile(`<(\d+)>`)

// checkAcknowledged checks that every acknowledged task succeeds. It also rejects duplicate ids,
// because the id of a lost task would be assigned again.
func checkAcknowledged(m *virtualMachine) error {
	text, err := os.ReadFile(filepath.Join(m.dir, "acks"))
	if err != nil {
		return err
	}
	var ids []string
	seen := map[string]bool{}
	for _, match := range ackPattern.FindAllStringSubmatch(string(text), -1) {
		id := match[1]
		if seen[id] {
			return fmt.Errorf("VIOLATION of S1: task %s was acknowledged twice", id)
		}
		seen[id] = true
		ids = append(ids, id)
	}
	if err := m.runStep("all_succeed", ids...); err != nil {
		return err
	}
	fmt.Printf("guest: all %d acknowledged tasks have succeeded\n", len(ids))
	return nil
}
