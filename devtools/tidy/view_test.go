package tidy

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// unfiltered maps each source that holds the data of all tenants to the functions of the HTTP and
// Faktory front ends that may use it. Each of those functions either filters the data for the
// viewer, or fills another source of this list.
var unfiltered = map[string][]string{
	"*fsm.Machine":      {"chart_sampler.go readStep"},
	"cluster.EachQueue": {"chart_sampler.go readStep"},
	"(server/web/dashboard.Node).TakeAttemptStats":       {"chart_sampler.go readStep"},
	"(server/web/dashboard.Node).Events":                 {"event_reader.go scan"},
	"(*cluster.Node).Events":                             nil,
	"(*cluster.Node).Feed":                               nil,
	"(*cluster.Node).KindStats":                          nil,
	"(*cluster.Node).SearchArchive":                      nil,
	"(*cluster.Node).WaitTask":                           nil,
	"rpc/stateview.Everything":                           {"error_causes.go allDeadGroups"},
	"(*server/web/timeseries.Store).Read":                {"scope.go readSeries", "queue_trends.go queueTrends", "chart_sparklines.go load", "cluster_leaders.go load"},
	"(*server/web/timeseries.Store).Errors":              {"scope.go countedErrors"},
	"(*server/web/dashboard.Handler).allDeadGroups":      {"scope.go deadGroups"},
	"(*server/web/dashboard.Handler).queueTrends":        {"scope.go scopedTrend", "health_alerts.go findAlerts", "chart_coverage.go trendCoverage"},
	"(*server/web/dashboard.Handler).withMasterIdentity": {"health_snapshot.go takeHealthSnapshot"},
	"internal/explain/healthcheck.List":                  {"health_snapshot.go takeHealthSnapshot", "health_banner.go rankedFindings"},
}

// TestPortsReadThroughTheView checks that the front ends use the data of all tenants only where
// unfiltered allows it. It exempts server/web/metrics, which requires the role watch on all queues.
func TestPortsReadThroughTheView(t *testing.T) {
	tree, used := loadTree(t), make(map[string]bool)
	for _, p := range tree.pkgs {
		if (!isWithin(p.path, "server/web") && !isWithin(p.path, "server/faktory")) || p.path == "server/web/metrics" || p.path == "server/web/timeseries" {
			continue
		}
		for _, f := range p.files { // test files have no type information, so nothing in them matches
			for _, decl := range f.Decls {
				location := strings.TrimPrefix(f.name, "server/web/dashboard/")
				if fn, ok := decl.(*ast.FuncDecl); ok {
					location += " " + fn.Name.Name
				}
				for n := range ast.Preorder(decl) {
					source := strings.ReplaceAll(dataSourceName(p.info, n), modulePath+"/", "")
					used[source+location] = true
					if allowed, listed := unfiltered[source]; listed && !slices.Contains(allowed, location) {
						t.Errorf("%s uses %s, which has the data of all tenants: read through the caller's stateview.Scope", tree.position(f, n), source)
					}
				}
			}
		}
	}
	for source, locations := range unfiltered {
		for _, location := range locations {
			if !used[source+location] {
				t.Errorf("%s does not use %s: update unfiltered", location, source)
			}
		}
	}
}

// dataSourceName returns the name of the function or global variable that a node refers to, or the
// type of any other variable.
func dataSourceName(info *types.Info, n ast.Node) string {
	id, _ := n.(*ast.Ident)
	switch o := info.Uses[id].(type) {
	case *types.Func:
		return o.FullName()
	case *types.Var:
		if o.Kind() == types.PackageVar {
			return o.Pkg().Path() + "." + o.Name()
		}
		return o.Type().String()
	}
	return ""
}
