package benchcmd

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/shape"
)

// benchView is the JSON output of `taskraft bench`.
type benchView struct {
	LifecyclesPerSecond  float64 `json:"lifecycles_per_second"`
	SubmitPerSecond      float64 `json:"submit_per_second"`
	SubmitP50            float64 `json:"submit_p50_ms"`
	SubmitP99            float64 `json:"submit_p99_ms"`
	StartP50             float64 `json:"start_p50_ms"` // from the start of the submit call to the start of the handler
	StartP99             float64 `json:"start_p99_ms"`
	Lost                 int     `json:"lost"`
	DuplicateCompletions uint64  `json:"duplicate_completions"`

	Acknowledged uint64  `json:"acknowledged"`
	Completed    uint64  `json:"completed"` // during the measured period
	Uncertain    uint64  `json:"uncertain"`
	Refused      uint64  `json:"refused_reports"`
	Errors       uint64  `json:"submit_errors"`
	Seconds      float64 `json:"seconds"`

	Producers int    `json:"producers"`
	Batch     int    `json:"batch"`
	Workers   int    `json:"workers"`
	Slots     int    `json:"slots"`
	Payload   int64  `json:"payload"`
	Queues    int    `json:"queues"`
	Keys      int    `json:"keys"`
	Shape     string `json:"shape"`

	Masters       int      `json:"masters_started,omitempty"`
	FileSystem    string   `json:"file_system,omitempty"`
	FsyncP50      float64  `json:"fsync_p50_ms,omitempty"`
	MasterCPU     *float64 `json:"masters_cpu_seconds,omitempty"`
	BenchCPU      float64  `json:"bench_cpu_seconds"`
	OtherCPU      *float64 `json:"other_cpu_seconds,omitempty"` // used by other processes on this machine, if the OS reports it
	ObservedDeath *bool    `json:"observed_death,omitempty"`

	LeaderKills int       `json:"leader_kills,omitempty"`
	GapP50      float64   `json:"gap_p50_ms,omitempty"`
	GapMax      float64   `json:"gap_max_ms,omitempty"`
	Gaps        []float64 `json:"gaps_ms,omitempty"`
}

// millis converts d to milliseconds, rounded to a microsecond.
func millis(d time.Duration) float64 { return math.Round(float64(d)/1e3) / 1e3 }

func perSecond(n uint64, d time.Duration) float64 {
	return math.Round(float64(n)/d.Seconds()*10) / 10
}

func (b *benchRun) view(r *loadgen.Report) *benchView {
	f := b.flags
	v := &benchView{
		LifecyclesPerSecond: perSecond(r.Completed, r.Elapsed), SubmitPerSecond: perSecond(r.Submitted, r.Elapsed),
		SubmitP50: millis(r.Submits.Quantile(0.5)), SubmitP99: millis(r.Submits.Quantile(0.99)),
		StartP50: millis(r.Starts.Quantile(0.5)), StartP99: millis(r.Starts.Quantile(0.99)),
		Lost: r.Lost, DuplicateCompletions: r.Duplicates,
		Acknowledged: r.Acknowledged, Completed: r.Completed, Uncertain: r.Uncertain, Refused: r.Refusals, Errors: r.Errors,
		Seconds:   math.Round(r.Elapsed.Seconds()*1e3) / 1e3,
		Producers: f.producers, Batch: f.batch, Workers: f.workers, Slots: f.slots, Payload: f.payloadBytes, Queues: f.queues, Keys: f.keys, Shape: f.shape,
		BenchCPU: seconds(b.cpu.thisProcess),
	}
	if b.cluster != nil {
		v.Masters = len(b.cluster.Masters())
		v.FileSystem = b.fs
		v.FsyncP50 = millis(b.fsync)
		v.ObservedDeath = &f.fastFailover
		if f.leaderKillCount == 0 { // the CPU time of a killed process is lost
			cpu := seconds(b.cpu.masters)
			v.MasterCPU = &cpu
			if b.cpu.machine > 0 {
				others := seconds(b.cpu.others())
				v.OtherCPU = &others
			}
		}
	}
	p50, longest := b.gapStats()
	v.LeaderKills = len(b.gaps)
	v.GapP50 = millis(p50)
	v.GapMax = millis(longest)
	for _, g := range b.gaps {
		v.Gaps = append(v.Gaps, millis(g))
	}
	return v
}

func seconds(d time.Duration) float64 { return math.Round(d.Seconds()*100) / 100 }

// printReport prints the benchmark's results, and returns the error of checkReport.
func (b *benchRun) printReport(r *loadgen.Report) error {
	v := b.view(r)
	if err := b.app.Printer().PrintObject(v, fmt.Sprint(v.LifecyclesPerSecond), v.describe); err != nil {
		return err
	}
	return b.checkReport(r)
}

// checkReport returns an error if a task was lost or completed twice. It also prints the last
// submit error.
func (b *benchRun) checkReport(r *loadgen.Report) error {
	if r.LastError != nil {
		b.app.Info("%d submit calls failed; last error: %s", r.Errors, r.LastError)
	}
	if r.Lost > 0 || r.Duplicates > 0 {
		return exit.With(exit.Error, "", "lost %d acknowledged tasks (%v …), %d completions recorded twice", r.Lost, r.LostIDs, r.Duplicates)
	}
	return nil
}

// describeLoad describes the generated load in one line.
func (v *benchView) describeLoad() string {
	s := fmt.Sprintf("%d producers × %d per call, %d workers, %d slots, payload %d B", v.Producers, v.Batch, v.Workers, v.Slots, v.Payload)
	if shape.Shape(v.Shape) != shape.Bare {
		s += ", shape " + v.Shape
	}
	if v.Queues > 1 {
		s += fmt.Sprintf(", %d queues", v.Queues)
	}
	if v.Keys > 0 {
		s += fmt.Sprintf(", %d keys", v.Keys)
	}
	return s
}

func (v *benchView) describe(w io.Writer) error {
	ms := func(p50, p99 float64) string { return fmt.Sprintf("p50 %.2f ms, p99 %.2f ms", p50, p99) }
	storage := ""
	cpu := fmt.Sprintf("this process %.1f s", v.BenchCPU)
	gaps := ""
	if v.Masters > 0 {
		storage = fmt.Sprintf("%d started, %s, fsync p50 %.2f ms", v.Masters, v.FileSystem, v.FsyncP50)
	}
	if v.MasterCPU != nil {
		cpu += fmt.Sprintf(", masters %.1f s", *v.MasterCPU)
	}
	if v.OtherCPU != nil {
		cpu += fmt.Sprintf(", other processes %.1f s", *v.OtherCPU)
	}
	if v.LeaderKills > 0 {
		all := make([]string, len(v.Gaps))
		for i, g := range v.Gaps {
			all[i] = fmt.Sprintf("%.0f", g)
		}
		gaps = fmt.Sprintf("p50 %.1f ms, max %.1f ms (%s)", v.GapP50, v.GapMax, strings.Join(all, " "))
	}
	var lifecycles, starts string
	if shape.Shape(v.Shape).Runs() {
		lifecycles = fmt.Sprintf("%.0f /s (%d confirmed in %.1f s)", v.LifecyclesPerSecond, v.Completed, v.Seconds)
		starts = ms(v.StartP50, v.StartP99)
	}
	return show.Fields(w,
		"load", v.describeLoad(),
		"masters", storage,
		"lifecycles", lifecycles,
		"submits", fmt.Sprintf("%.0f /s, %s", v.SubmitPerSecond, ms(v.SubmitP50, v.SubmitP99)),
		"submit → start", starts,
		"cpu", cpu,
		"kill -9 gaps", gaps,
		"lost", fmt.Sprintf("%d of %d acknowledged", v.Lost, v.Acknowledged),
		"duplicates", fmt.Sprint(v.DuplicateCompletions),
	)
}
