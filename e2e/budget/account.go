package main

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// stages are the categories of CPU time. A stack belongs to the first stage that matches one of its
// frames.
var stages = []struct {
	name   string
	frames []string
}{
	{"garbage collection", []string{"runtime.gcBgMark", "runtime.bgsweep", "runtime.gcAssist", "runtime.bgscavenge"}},
	{"page faults", []string{"exc_page_fault"}},
	{"log: write and fsync", []string{"logstore.(*failStopGuard).write", "wal.(*Log)"}},
	{"apply: decode", []string{"logcodec.(*Decoder)"}},
	{"apply: state", []string{"fsm.(*Machine).Apply"}},
	{"apply: events", []string{"apply.(*eventWriter)", "cluster/store/events"}},
	{"apply: dispatch", []string{"cluster/leader.(*leadership).handleEvent", "cluster/leader.(*leadership).applied", "cluster/leader.(*Engine).Applied"}},
	{"Raft and its transport", []string{"hashicorp/raft", "cluster/consensus/transport"}},
	{"encode and propose", []string{"cluster/leader.(*leadership).proposeEntries", "cluster/leader.(*leadership).buildEntry"}},
	{"submit calls", []string{"SubmitTask", "client.(*submitBatcher)", "client.(*Client)"}},
	{"workers' streams", []string{"rpc.(*Server).Work", "worker.(*"}},
	{"gRPC's own", []string{"google.golang.org/grpc", "golang.org/x/net/http2"}},
	{"load", []string{"lab/loadgen"}},
	{"idle", []string{"default_idle"}},
	{"Go's scheduler, wake-ups", []string{"runtime.schedule", "runtime.sysmon", "runtime.mcall", "runtime.mstart"}},
	{"the rest", []string{""}},
}

// The roles of processes.
const (
	roleLeader = iota
	roleFollowers
	roleClients
	roleOthers
	numRoles
)

// cpuBreakdown counts the samples of each stage and role.
type cpuBreakdown struct {
	counts [][numRoles]int
	total  int
}

// classifySamples counts the samples by stage and role. Among the processes named command, the one
// that proposes entries is the leader, the one that generates load counts as the clients, and the
// rest are followers.
func classifySamples(stacks []stackSample, command string) cpuBreakdown {
	role := make(map[int]int)
	for _, s := range stacks {
		switch {
		case s.command != command: // another program, or a child process before its exec
		case strings.Contains(s.frames, "lab/loadgen."):
			role[s.pid] = roleClients
		case strings.Contains(s.frames, "cluster/leader.(*leadership).proposeEntries"):
			role[s.pid] = roleLeader
		default:
			if _, known := role[s.pid]; !known {
				role[s.pid] = roleFollowers
			}
		}
	}
	a := cpuBreakdown{counts: make([][numRoles]int, len(stages)), total: len(stacks)}
	for _, s := range stacks {
		r, known := role[s.pid]
		if !known {
			r = roleOthers
		}
		a.counts[findStage(s)][r]++
	}
	return a
}

func findStage(s stackSample) int {
	for i, stage := range stages {
		for _, frame := range stage.frames {
			if strings.Contains(s.frames, frame) {
				return i
			}
		}
	}
	return len(stages) - 1
}

// write prints the breakdown in microseconds per lifecycle. rate is the number of lifecycles per
// second, and cores is the number of sampled cores.
func (a cpuBreakdown) write(w io.Writer, cores int, rate float64) error {
	microsPerSample := float64(cores) * 1e6 / rate / float64(max(a.total, 1))
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(tw, "µs of CPU per lifecycle\tleader\tfollowers\tclients\tothers\tall\t")
	var sum [numRoles]int
	for i, stage := range stages {
		writeRow(tw, stage.name, a.counts[i], microsPerSample)
		for r, n := range a.counts[i] {
			sum[r] += n
		}
	}
	writeRow(tw, "all", sum, microsPerSample)
	return tw.Flush()
}

func writeRow(w io.Writer, name string, counts [numRoles]int, microsPerSample float64) {
	all := 0
	fmt.Fprintf(w, "%s\t", name)
	for _, n := range counts {
		all += n
		fmt.Fprintf(w, "%.2f\t", float64(n)*microsPerSample)
	}
	fmt.Fprintf(w, "%.2f\t\n", float64(all)*microsPerSample)
}
