package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/taskraft/taskraft/lab/measure"
)

// reportFile is the content of scale.json.
type reportFile struct {
	Machine machineInfo `json:"machine"`
	Version string      `json:"version"` // version of the binary in the last run
	Figures []figure    `json:"figures"`
}

type machineInfo struct {
	CPU     string `json:"cpu"`
	CPUs    int    `json:"cpus"`
	Memory  string `json:"memory"`
	Kernel  string `json:"kernel"`
	Storage string `json:"storage"`
}

// figure is one measured value.
type figure struct {
	Step   string    `json:"step"`
	What   string    `json:"what"`
	Value  float64   `json:"value"`
	Unit   string    `json:"unit,omitempty"`
	Target string    `json:"target,omitempty"`
	Met    *bool     `json:"met,omitempty"`
	Short  bool      `json:"short,omitempty"` // measured with -short
	Time   time.Time `json:"time"`

	Command string `json:"command"` // the command that repeats the measurement on any machine
}

// target is an upper or lower limit for a figure. The zero value means no target.
type target struct {
	limit     float64
	isMinimum bool // limit is a minimum instead of a maximum
}

func atMost(v float64) target  { return target{limit: v} }
func atLeast(v float64) target { return target{v, true} }

func (t target) isMetBy(v float64) bool {
	return (t.isMinimum && v >= t.limit) || (!t.isMinimum && v <= t.limit)
}

func (t target) String() string {
	if t.isMinimum {
		return "≥ " + formatNumber(t.limit)
	}
	return "≤ " + formatNumber(t.limit)
}

// formatNumber formats v with at least three significant digits, and with commas between thousands.
func formatNumber(v float64) string {
	if v == 0 {
		return "0"
	}
	if v < 0 {
		return "-" + formatNumber(-v)
	}
	digits := max(0, 2-int(math.Floor(math.Log10(v))))
	text := strconv.FormatFloat(v, 'f', digits, 64)
	whole, fraction, found := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if !found {
		return whole
	}
	return whole + "." + fraction
}

// buildReport returns the figures of this run, with a description of the machine and the binary.
func (b *bench) buildReport() (*reportFile, error) {
	version, err := exec.Command(b.binary, "version").Output()
	if err != nil {
		return nil, fmt.Errorf("ask for the version: %w", err)
	}
	first, _, _ := strings.Cut(string(version), "\n")
	host := measure.ThisHost()
	return &reportFile{
		Machine: machineInfo{CPU: host.CPU, CPUs: host.CPUs, Memory: host.Memory, Kernel: host.Kernel, Storage: b.storage},
		Version: first, Figures: b.figures,
	}, nil
}

// writeTable prints the figures.
func (f *reportFile) writeTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(tw, "STEP\tFIGURE\tVALUE\tUNIT\tTARGET\t")
	for _, x := range f.Figures {
		verdict := ""
		if x.Met != nil && !*x.Met {
			verdict = "missed"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\n", x.Step, x.What, formatNumber(x.Value), x.Unit, x.Target, verdict)
	}
	return tw.Flush()
}

// write writes scale.json and, if the backlog was measured, scale.svg. Steps that did not run keep
// their figures from the existing scale.json.
func (f *reportFile) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	path := filepath.Join(dir, "scale.json")
	var before reportFile
	data, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	default:
		if err := json.Unmarshal(data, &before); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
	}
	all := *f
	all.Figures = mergeFigures(before.Figures, f.Figures)
	text, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		return err
	}
	points := all.chartPoints()
	if len(points) == 0 {
		return nil
	}
	return os.WriteFile(filepath.Join(dir, "scale.svg"), []byte(all.renderChart(points)), 0o644)
}

// mergeFigures returns the figures of all steps in order. For each step it takes those of current,
// or those of old if current has none.
func mergeFigures(old, current []figure) []figure {
	var all []figure
	for _, s := range steps {
		ofStep := func(from []figure) []figure {
			return slices.DeleteFunc(slices.Clone(from), func(f figure) bool { return f.Step != s.name })
		}
		if fresh := ofStep(current); len(fresh) > 0 {
			all = append(all, fresh...)
		} else {
			all = append(all, ofStep(old)...)
		}
	}
	return all
}
