package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// gauges holds the samples of every quantity that must not keep growing. The name of a series ends
// with its unit.
type gauges struct {
	cluster   *localcluster.Cluster
	backupDir string
	series    map[string][]int64
}

func (g *gauges) add(name string, value int64) { g.series[name] = append(g.series[name], value) }

// sample appends a value to every series, and saves all series to samples.tsv.
func (g *gauges) sample() error {
	for _, m := range g.cluster.Masters() {
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.Process().PID()))
		if err != nil {
			return fmt.Errorf("count the descriptors of %s: %w", m.Name, err)
		}
		g.add(m.Name+" descriptors", int64(len(open)))
		g.add(m.Name+" memory KiB", m.Process().Usage().AnonRSS>>10)
		for _, part := range []string{"", "archive", "output", "events"} {
			name := filepath.Join(m.Name, part)
			g.addDir(name, filepath.Join(g.cluster.Dir(), name))
		}
	}
	g.addDir("store", g.backupDir)
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(g.series)) {
		text = append(text, name...)
		for _, value := range g.series[name] {
			text = fmt.Appendf(text, "\t%d", value)
		}
		text = append(text, '\n')
	}
	return os.WriteFile(filepath.Join(g.cluster.Dir(), "samples.tsv"), text, 0o600)
}

func (g *gauges) addDir(name, dir string) {
	var count, bytes int64
	for _, size := range fileSizes(dir) {
		count, bytes = count+1, bytes+size
	}
	g.add(name+" files", count)
	g.add(name+" KiB", bytes>>10)
}

// fileSizes returns the sizes of the files under dir, keyed by path. It skips files that a master
// removes during the walk.
func fileSizes(dir string) map[string]int64 {
	sizes := make(map[string]int64)
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			sizes[path] = info.Size()
		}
		return nil
	})
	return sizes
}

// report prints the peak of each series in each quarter of the run, and returns an error for each
// series that keeps growing. A series passes if its last peak is at most a seventh above the two
// peaks before it. Steady growth from zero would put it a third above them.
func (g *gauges) report() error {
	var errs []error
	fmt.Printf("%-20s %8d\n", "peak in quarter", []int{1, 2, 3, 4})
	for _, name := range slices.Sorted(maps.Keys(g.series)) {
		var peaks [4]int64
		for i, value := range g.series[name] {
			quarter := 4 * i / len(g.series[name])
			peaks[quarter] = max(peaks[quarter], value)
		}
		fmt.Printf("%-20s %8d\n", name, peaks)
		before := max(peaks[1], peaks[2])
		slack := before / 7
		if !strings.HasSuffix(name, "KiB") {
			slack = max(slack, 3)
		}
		if isDataDir, _ := filepath.Match("n? KiB", name); isDataDir {
			slack += 32 << 10 // a data directory briefly has one more log segment
		}
		if peaks[3] == 0 || peaks[3] > before+slack {
			errs = append(errs, fmt.Errorf("%s went from %d to %d", name, before, peaks[3]))
		}
	}
	return errors.Join(errs...)
}
