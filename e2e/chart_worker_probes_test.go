package e2e

import (
	"strings"
	"testing"
)

// The probes are off by default, because the workers' image may have a taskraft without
// --health-addr.
func TestChartProbesWorkersOnRequest(t *testing.T) {
	for _, port := range []int{0, 8080} {
		workers := map[string]any{"replicas": 1, "image": "w", "healthPort": port}
		manifest := renderChart(t, map[string]any{"workers": workers}, "workers.yaml")
		parseKinds(t, manifest)
		for _, text := range []string{"--health-addr=:", "--health-addr=:8080", "{path: /livez, port: 8080}", "{path: /readyz, port: 8080}"} {
			if got, want := strings.Contains(manifest, text), port != 0; got != want {
				t.Errorf("with healthPort %d, the manifest has %q: got %t, want %t", port, text, got, want)
			}
		}
	}
}
