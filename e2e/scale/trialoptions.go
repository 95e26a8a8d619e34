package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/shape"
)

// arrival is a pattern in which tasks reach the masters.
type arrival struct {
	name string
	load loadgen.Config
}

var (
	batchedArrival = arrival{"batched", loadgen.Config{Producers: 8, Batch: 500, Workers: 4, Slots: 2000}}
	singleArrival  = arrival{"single", loadgen.Config{Producers: 128, Clients: 128, Batch: 1, Queues: 100, Workers: 4, Slots: 256}}
	// mixedArrival interleaves the queues as singleArrival does, and fills a large backlog much sooner.
	mixedArrival = arrival{"mixed", loadgen.Config{Producers: 8, Batch: 500, Queues: 100, Workers: 4, Slots: 2000}}
	smallArrival = arrival{"small", loadgen.Config{Producers: 16, Batch: 50, Queues: 100, Workers: 4, Slots: 2000}}

	arrivals = []arrival{batchedArrival, singleArrival, mixedArrival, smallArrival}
)

// maxWaitingPayloadBytes keeps 500 tasks of any shape within the size limit of one call.
const maxWaitingPayloadBytes = 1800

// trialOptions select the trials of the steps that compare task shapes.
type trialOptions struct {
	shapeNames, arrivalNames string
	shapes                   []shape.Shape
	arrivals                 []arrival
	turns                    int
	waitingPayload           int // bytes
	valueBytes               int
	rate                     int // tasks per second
	maxRSS                   int // MiB
}

func (o *trialOptions) defineFlags(flags *flag.FlagSet) {
	flags.StringVar(&o.shapeNames, "shapes", "", "task shapes in the steps from throughput on, by comma: "+strings.Join(shape.Names(), ",")+" (default all; with -short bare,ordinary)")
	flags.StringVar(&o.arrivalNames, "arrivals", "", "arrival patterns in those steps, by comma: batched (500 per call, 1 queue), single (1 per call, 128 clients, 100 queues), mixed (500 per call, 100 queues), small (50 per call, 100 queues) (default batched,single; with -short batched)")
	flags.IntVar(&o.turns, "turns", 1, "how often those steps repeat all their trials; figures are medians")
	flags.IntVar(&o.waitingPayload, "payload", 1024, "bytes of each waiting task in the steps memory, search, restart and due")
	flags.IntVar(&o.valueBytes, "value", 4<<20, "bytes of each large payload in the step values")
	flags.IntVar(&o.rate, "rate", 1000, "tasks per second in the steps latency and cloud, and beside the due tasks")
	flags.IntVar(&o.maxRSS, "max-rss", 4096, "MiB of a master's memory at which filling a backlog fails, to protect the machine")
}

// resolve validates the flags after they were parsed.
func (o *trialOptions) resolve(short bool) error {
	if o.turns < 1 || o.rate < 1 || o.maxRSS < 1 {
		return errors.New("turns, rate and max-rss must be above 0")
	}
	if o.waitingPayload < 8 || o.waitingPayload > maxWaitingPayloadBytes {
		return fmt.Errorf("payload must be from 8 to %d bytes", maxWaitingPayloadBytes)
	}
	if o.valueBytes < 8 {
		return errors.New("value must be at least 8 bytes")
	}
	defaultShapes := strings.Join(shape.Names(), ",")
	defaultArrivals := "batched,single"
	if short {
		defaultShapes, defaultArrivals = "bare,ordinary", "batched"
	}
	for name := range strings.SplitSeq(cmp.Or(o.shapeNames, defaultShapes), ",") {
		s, err := shape.Parse(name)
		if err != nil {
			return err
		}
		o.shapes = append(o.shapes, s)
	}
	for name := range strings.SplitSeq(cmp.Or(o.arrivalNames, defaultArrivals), ",") {
		i := slices.IndexFunc(arrivals, func(a arrival) bool { return a.name == name })
		if i < 0 {
			return fmt.Errorf("there is no arrival pattern %q: want batched,single,mixed,small", name)
		}
		o.arrivals = append(o.arrivals, arrivals[i])
	}
	return nil
}
