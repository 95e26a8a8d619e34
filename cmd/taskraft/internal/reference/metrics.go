package main

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/server/web/metrics"
)

// metricsTable lists the metrics of one scope. Each metric's help text ends with its scope in
// parentheses.
func metricsTable(scope string) (string, error) {
	families, err := metrics.Families()
	if err != nil {
		return "", err
	}
	t := newTable("Metric", "Type", "Labels", "Description")
	for _, f := range families {
		i := strings.LastIndex(f.Help, " (")
		suffix := f.Help[i+1:]
		if suffix != "(node)." && suffix != "(table)." && suffix != "(leader)." {
			return "", fmt.Errorf("the help text of %s must end with (node), (table) or (leader)", f.Name)
		}
		if suffix == "("+scope+")." {
			t.addRow(code(f.Name), f.Type, strings.ReplaceAll(code(strings.Join(f.Labels, ",")), ",", "`, `"), sentence(f.Help[:i]))
		}
	}
	return t.String(), nil
}
