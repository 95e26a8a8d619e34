package web_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// latencyExpressions returns the expressions of the Grafana dashboard that read a histogram, with
// values in place of the dashboard's variables.
func latencyExpressions(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoringDir, "grafana.json"))
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, p := range dashboard.Panels {
		for _, x := range p.Targets {
			if strings.Contains(x.Expr, "histogram_quantile") {
				out = append(out, strings.NewReplacer("$queue", ".*", "$__rate_interval", "5m").Replace(x.Expr))
			}
		}
	}
	return out
}

// TestLatencyPanels evaluates each latency panel on samples between 1 and 2 s, once with classic
// histograms and once with native ones.
func TestLatencyPanels(t *testing.T) {
	all := latencyExpressions(t)
	if len(all) < 10 {
		t.Fatalf("only %d panels show latencies", len(all))
	}
	for _, expr := range all {
		if name := regexp.MustCompile(`taskraft_\w+_seconds[{[]`); !name.MatchString(expr) || !strings.Contains(expr, "_bucket") {
			t.Errorf("it reads only one kind of histogram: %s", expr)
		}
	}
	const none, some = `{{schema:0 sum:0 count:0 buckets:[0 0]}}`, `{{schema:0 sum:15 count:10 buckets:[0 10]}}`
	for _, tt := range []struct{ name, series string }{
		{"classic", `
      - {series: 'NAME_bucket{queue="a",le="1"}', values: '0x20'}
      - {series: 'NAME_bucket{queue="a",le="2"}', values: '0+10x20'}
      - {series: 'NAME_bucket{queue="a",le="+Inf"}', values: '0+10x20'}`},
		{"native", `
      - {series: 'NAME{queue="a"}', values: '` + none + "+" + some + `x20'}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.name == "native" && !supportsNativeHistograms(t) {
				t.Skip("this promtool is older than native histograms in tests")
			}
			var file strings.Builder
			fmt.Fprintln(&file, "tests:")
			for _, expr := range all {
				name := regexp.MustCompile(`taskraft_\w+_seconds`).FindString(expr)
				fmt.Fprintf(&file, "  - interval: 1m\n    input_series:%s\n", strings.ReplaceAll(tt.series, "NAME", name))
				fmt.Fprintf(&file, "    promql_expr_test:\n      - {eval_time: 15m, expr: %q, exp_samples: [{labels: '{}', value: 1}]}\n", "count(("+expr+") > 1 < 2)")
			}
			runPromtool(t, nil, "test", "rules", writeTempFile(t, file.String()))
		})
	}
}

func writeTempFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "test.yml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// supportsNativeHistograms reports whether promtool accepts native histograms in rule tests.
func supportsNativeHistograms(t *testing.T) bool {
	t.Helper()
	text := "tests:\n  - input_series: [{series: x, values: '{{count:1}}'}]\n"
	return exec.CommandContext(t.Context(), promtoolPath(t), "test", "rules", writeTempFile(t, text)).Run() == nil
}
