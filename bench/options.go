package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/bench/cells"
	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/bench/sdk"
	"github.com/taskraft/taskraft/lab/measure"
	"github.com/taskraft/taskraft/lab/shape"
)

// options holds the parsed command-line flags.
type options struct {
	rounds, kills, backlog int
	measure, warmup        time.Duration
	systems                []peer.Spec
	cells                  []cells.Cell
	sdks                   []sdk.Comparison // if set, these are measured instead of systems and cells
	data, out, taskraft    string
	flags                  string   // the flags that define the measurement, as a command line
	ways                   []string // the client modes to measure; nil selects all
	shape                  shape.Shape
	mainWays, tls          bool
}

// parseOptions parses and validates the command-line flags.
func parseOptions(args []string) (options, error) {
	var o options
	var systems, names, sdks, shapeName, ways string
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.IntVar(&o.rounds, "rounds", 3, "how often everything is measured")
	flags.DurationVar(&o.measure, "measure", 10*time.Second, "how long a run is measured")
	flags.DurationVar(&o.warmup, "warmup", 10*time.Second, "how long it runs before that: until heaps and page cache have their size")
	flags.StringVar(&systems, "systems", "", "which systems, by comma (default all): "+strings.Join(systemNames(), ","))
	flags.StringVar(&names, "cells", "", "which loads, by comma (default all but backlog): "+strings.Join(cellNames(), ","))
	flags.StringVar(&sdks, "sdk", "", "compare SDKs instead, by comma: python (with Celery), typescript (with BullMQ), workflows (with Restate and DBOS); -measure is then 2s and -warmup 1s (3s with workflows) by default")
	flags.IntVar(&o.kills, "kills", 3, "kills of the leader in a run of the cell kill")
	flags.IntVar(&o.backlog, "backlog", 1_000_000, "queued tasks in the cell backlog")
	flags.BoolVar(&o.mainWays, "main-ways", false, "use each system only in its first way")
	flags.StringVar(&ways, "ways", "", "use the systems only in these ways, as the table names them, by semicolon (default all)")
	flags.BoolVar(&o.tls, "tls", false, "give Taskraft a cluster key, so that it speaks TLS; the others speak plain text")
	flags.StringVar(&shapeName, "shape", string(shape.Bare), "the tasks' fields, which NATS carries as headers: bare, kinds, ordinary or keyed; only Taskraft and NATS run the last three")
	flags.StringVar(&o.data, "data", ".data/bench-peers", "directory for the systems' data, on a disk")
	flags.StringVar(&o.out, "out", "docs/bench", "directory for peers.json and peers.svg; empty: only the table")
	flags.StringVar(&o.taskraft, "taskraft", "bin/taskraft", "the taskraft binary")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if sdks != "" {
		if err := o.selectSDKs(flags, sdks); err != nil {
			return o, err
		}
	}
	if ways != "" {
		o.ways = strings.Split(ways, ";")
	}
	o.flags = measure.Flags(flags)
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if o.rounds < 1 || o.kills < 1 || o.backlog < 1 || o.measure <= 0 || o.warmup <= 0 {
		return o, fmt.Errorf("rounds, kills, backlog, measure and warmup must be above 0")
	}
	for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOMAXPROCS"} {
		if os.Getenv(name) != "" {
			return o, fmt.Errorf("unset %s: all programs are measured as they are shipped", name)
		}
	}
	var err error
	if o.shape, err = shape.Parse(shapeName); err != nil {
		return o, err
	}
	if o.systems, err = systemsFor(o.shape, systems); err != nil {
		return o, err
	}
	o.cells, err = selectByName(names, cells.All(), func(c cells.Cell) (string, bool) { return c.Name, !c.Optional })
	return o, err
}

// systemsFor returns the systems that the comma-separated list names. If list is empty, it returns
// all systems that support tasks of shape s.
func systemsFor(s shape.Shape, list string) ([]peer.Spec, error) {
	if !s.Runs() {
		return nil, fmt.Errorf("-shape %s completes no tasks, so it has no lifecycles to compare", s)
	}
	supportsShape := func(system peer.Spec) (string, bool) { return system.Name, system.Shapes || s == shape.Bare }
	systems, err := selectByName(list, peer.All(), supportsShape)
	for _, system := range systems {
		if name, ok := supportsShape(system); !ok {
			return nil, fmt.Errorf("%s is measured with bare tasks only, not with -shape %s", name, s)
		}
	}
	return systems, err
}

// selectSDKs selects the comparisons that -sdk names, and sets their shorter default durations.
func (o *options) selectSDKs(flags *flag.FlagSet, list string) (err error) {
	isSet := make(map[string]bool)
	flags.Visit(func(f *flag.Flag) { isSet[f.Name] = true })
	for _, name := range []string{"systems", "cells", "kills", "backlog", "main-ways", "ways", "tls", "shape"} {
		if isSet[name] {
			return fmt.Errorf("-%s cannot be combined with -sdk", name)
		}
	}
	o.sdks, err = selectByName(list, sdk.All(), func(c sdk.Comparison) (string, bool) { return c.Name, false })
	if !isSet["measure"] {
		o.measure = 2 * time.Second
	}
	if !isSet["warmup"] {
		o.warmup = time.Second
		for _, c := range o.sdks {
			o.warmup = max(o.warmup, c.Warmup)
		}
	}
	return err
}

// selectByName returns the elements of all whose names are in the comma-separated list, or the
// default elements if list is empty. describe returns an element's name and whether it is a
// default.
func selectByName[T any](list string, all []T, describe func(T) (string, bool)) ([]T, error) {
	var chosen []T
	wanted := strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, v := range all {
		n, byDefault := describe(v)
		i := slices.Index(wanted, n)
		if i >= 0 {
			wanted = slices.Delete(wanted, i, i+1)
		}
		if i >= 0 || (list == "" && byDefault) {
			chosen = append(chosen, v)
		}
	}
	if len(wanted) > 0 {
		return nil, fmt.Errorf("there is no %q", wanted[0])
	}
	return chosen, nil
}

func systemNames() []string {
	var names []string
	for _, s := range peer.All() {
		names = append(names, s.Name)
	}
	return names
}

func cellNames() []string {
	var names []string
	for _, c := range cells.All() {
		names = append(names, c.Name)
	}
	return names
}
