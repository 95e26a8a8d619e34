package sdk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// scriptGracePeriod is how much longer than planned a script may take.
const scriptGracePeriod = 2 * time.Minute

// Plan holds the settings for running a comparison.
type Plan struct {
	Rounds          int
	Warmup, Measure time.Duration
	Dir             string // for the servers' data
	Taskraft        string // path of the binary
	Talk            func(format string, args ...any)
}

// Run is one measured figure: milliseconds, or a rate per second.
type Run struct {
	Round  int     `json:"round"`
	System string  `json:"system"`
	Row    string  `json:"row"`
	Value  float64 `json:"value"`
	Note   string  `json:"note,omitempty"` // extra output of the script, such as the rate for each number of callers
}

// Run measures every scenario on every system. In each round the systems take turns, and each turn
// starts fresh servers.
func (c Comparison) Run(ctx context.Context, p Plan) ([]Run, error) {
	var runs []Run
	for round := 1; round <= p.Rounds; round++ {
		for _, s := range c.systems {
			more, err := c.measureSystem(ctx, p, s, round)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.title, err)
			}
			runs = append(runs, more...)
		}
	}
	return runs, nil
}

func (c Comparison) measureSystem(ctx context.Context, p Plan, s system, round int) (runs []Run, err error) {
	dir, err := os.MkdirTemp(p.Dir, s.module)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	servers, err := s.start(ctx, dir, p.Taskraft)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, servers.Stop()) }()
	for _, r := range c.scenarios {
		if r.peerScenario != "" && s.module != taskraftSystem.module {
			continue
		}
		value, note, err := c.runScript(ctx, p, s, r, servers.Addrs)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.title, err)
		}
		p.Talk("round %d/%d  %-32s %-32s %s  %s", round, p.Rounds, s.title, r.title, r.format(value), note)
		runs = append(runs, Run{Round: round, System: s.title, Row: r.title, Value: value, Note: note})
	}
	return runs, nil
}

// runScript runs the measuring script for one scenario. The script gets its own process group, so
// that cancelling it also kills its worker.
func (c Comparison) runScript(ctx context.Context, p Plan, s system, r scenario, addrs []string) (value float64, note string, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.Warmup+4*p.Measure+scriptGracePeriod)
	defer cancel()
	args := slices.Concat(c.command[1:], []string{s.module, r.name, fmt.Sprint(p.Warmup.Seconds()), fmt.Sprint(p.Measure.Seconds())})
	cmd := exec.CommandContext(ctx, c.command[0], args...)
	isTaskraftSetting := func(v string) bool { return strings.HasPrefix(v, "TASKRAFT_") }
	cmd.Env = slices.Concat(slices.DeleteFunc(os.Environ(), isTaskraftSetting), c.env,
		[]string{"BENCH_SERVERS=" + strings.Join(addrs, ","), "BENCH_QUEUE=" + r.name})
	var log bytes.Buffer
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.Output()
	if err != nil {
		return 0, "", fmt.Errorf("%w\n%s", errors.Join(err, ctx.Err()), &log)
	}
	figure, note, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	value, err = strconv.ParseFloat(figure, 64)
	if err != nil || value <= 0 {
		return 0, "", fmt.Errorf("the script printed %q, want a figure above 0\n%s", out, &log)
	}
	return value, note, nil
}

// Versions returns the pinned packages of the peer.
func (c Comparison) Versions() ([]string, error) {
	text, err := os.ReadFile(c.pinsFile)
	var pins []string
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		pins = append(pins, strings.Fields(line)...)
	}
	return pins, err
}
