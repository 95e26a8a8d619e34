package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/lab/measure"
	"github.com/taskraft/taskraft/lab/netspace"
)

// steps lists the steps in the order in which they run.
var steps = []struct {
	name string
	run  func(*bench, context.Context) error
}{
	{"backlog", (*bench).measureBacklog},
	{"large", (*bench).measureLargeBacklog},
	{"huge", (*bench).measureHugeBacklog},
	{"workers", (*bench).measureManyWorkers},
	{"reconnect", (*bench).measureReconnect},
	{"queues", (*bench).measureManyQueues},
	{"ordered", (*bench).measureOrdered},
	{"payload", (*bench).measurePayloadSizes},
	{"masters", (*bench).measureClusterSizes},
	{"idle", (*bench).measureIdle},
	{"http", (*bench).measureHTTP},
	{"tls", (*bench).measureTLS},
	{"scrub", (*bench).measureScrub},
	{"steps", (*bench).measureSteps},
	{"ask", (*bench).measureAsk},
	{"throughput", (*bench).measureThroughput},
	{"sustained", (*bench).measureSustained},
	{"memory", (*bench).measureWaitingBacklog},
	{"search", (*bench).measureWaitingBacklog},
	{"restart", (*bench).measureWaitingBacklog},
	{"due", (*bench).measureDue},
	{"latency", (*bench).measureLatency},
	{"values", (*bench).measureLargeValues},
	{"cloud", (*bench).measureCloudLatency},
}

// options holds the parsed command-line flags.
type options struct {
	binary, data, out string
	command           string // a command line without paths that repeats this run on any machine
	only              []string
	short             bool
	queued            int    // the largest backlog
	against           string // another version's binary
	workers           int
	kills             int
	measure           time.Duration
	trialOptions
	namespaceErr error // why the step cloud cannot mount its disks
}

func parseOptions(args []string) (options, error) {
	var o options
	var only string
	var names []string
	for _, s := range steps {
		names = append(names, s.name)
	}
	flags := flag.NewFlagSet("scale", flag.ContinueOnError)
	flags.StringVar(&o.binary, "taskraft", "bin/taskraft", "the taskraft binary")
	flags.StringVar(&o.data, "data", ".data/scale", "directory for the masters' data, on a disk")
	flags.StringVar(&o.out, "out", "", "directory for scale.json and scale.svg; steps that do not run keep their figures there")
	flags.StringVar(&only, "only", "", "which steps, by comma: "+strings.Join(names, ","))
	flags.BoolVar(&o.short, "short", false, "everything small: about eight minutes in all")
	flags.IntVar(&o.queued, "queued", 1_000_000, "the largest backlog, in tasks of 256 bytes; the step huge has five times as many of 1 KiB, and memory, search, restart and due use -payload")
	flags.StringVar(&o.against, "against", "", "the binary of an earlier version; the steps from throughput on alternate between both binaries")
	flags.IntVar(&o.workers, "workers", 10_000, "workers in the steps workers, reconnect, tls and steps")
	flags.IntVar(&o.kills, "kills", 3, "kills of the leader with the largest backlog")
	flags.DurationVar(&o.measure, "measure", 10*time.Second, "how long a load is measured")
	o.trialOptions.defineFlags(flags)
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.command = strings.TrimSpace("bin/scale " + measure.Flags(flags))
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.queued < 1 || o.workers < 1 || o.kills < 0 || o.measure <= 0 {
		return o, errors.New("queued, workers and measure must be above 0")
	}
	if err := o.trialOptions.resolve(o.short); err != nil {
		return o, err
	}
	if only == "" {
		o.only = names
	}
	for name := range strings.SplitSeq(only, ",") {
		if name == "" {
			continue
		}
		if name == "follower" { // an alias: with -against, throughput compares the CPU time of two versions
			name = "throughput"
		}
		if !slices.Contains(names, name) {
			return o, fmt.Errorf("there is no step %q: want %s", name, strings.Join(names, ","))
		}
		o.only = append(o.only, name)
	}
	comparesWorkers := slices.Contains(o.only, "workers") || slices.Contains(o.only, "tls")
	if comparesWorkers && o.workers <= fewWorkers {
		return o, fmt.Errorf("workers must be above %d, the baseline of the steps workers and tls", fewWorkers)
	}
	if o.short {
		o.queued, o.workers = min(o.queued, 100_000), min(o.workers, 1000)
		o.kills, o.measure = min(o.kills, 1), min(o.measure, 2*time.Second)
	}
	return o, nil
}

func main() {
	o, err := parseOptions(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(2)
	}
	if slices.Contains(o.only, "cloud") {
		status, ran, err := netspace.Enter()
		if ran {
			os.Exit(status)
		}
		o.namespaceErr = err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	dir, err := os.MkdirTemp("", "scale-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b := &bench{options: o, startTime: time.Now(), keyFile: filepath.Join(dir, "cluster.key")}
	if err := b.createKey(ctx, b.keyFile); err != nil {
		return err
	}
	var stepErr error
	for _, s := range steps {
		if stepErr != nil || !slices.Contains(o.only, s.name) {
			continue
		}
		b.step = s.name
		if err := s.run(b, ctx); err != nil {
			stepErr = fmt.Errorf("%s: %w", s.name, err)
		}
	}
	stepErr = errors.Join(append(b.failedTrials, stepErr)...)
	f, err := b.buildReport()
	if err != nil {
		return errors.Join(stepErr, err)
	}
	if err := errors.Join(stepErr, f.writeTable(os.Stdout)); err != nil || o.out == "" {
		return err
	}
	return f.write(o.out)
}
