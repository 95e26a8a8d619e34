package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// serviceObject holds the fields of a Service that the tests use.
type serviceObject struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		Ports []struct {
			Name        string
			AppProtocol string `yaml:"appProtocol"`
		}
	}
}

// renderServices returns the chart's headless Service, and its Service for clients.
func renderServices(t *testing.T, values map[string]any) (headless, clients serviceObject) {
	t.Helper()
	documents := yaml.NewDecoder(strings.NewReader(renderChart(t, values, "services.yaml")))
	must(t, documents.Decode(&headless))
	must(t, documents.Decode(&clients))
	return headless, clients
}

func TestChartDeclaresTLSPorts(t *testing.T) {
	headless, clients := renderServices(t, nil)
	var got []string
	for _, port := range slices.Concat(headless.Spec.Ports, clients.Spec.Ports) {
		got = append(got, port.Name+"="+port.AppProtocol)
	}
	if want := []string{"grpc=tls", "raft=tls", "http=https", "grpc=tls", "http=https"}; !slices.Equal(got, want) {
		t.Errorf("got the ports %v, want %v", got, want)
	}
}

func TestChartConfiguresTraefik(t *testing.T) {
	const (
		scheme    = "traefik.ingress.kubernetes.io/service.serversscheme"
		transport = "traefik.ingress.kubernetes.io/service.serverstransport"
	)
	type values = map[string]any
	verified := map[string]string{scheme: "https", transport: "tasks-taskraft@kubernetescrd"}
	for _, tt := range []struct {
		name                 string
		ingress, annotations values
		wantAnnotations      map[string]string
		wantKinds            []string
	}{
		// An installation that set up Traefik by hand keeps its own transport after an upgrade.
		{"class alone", values{"host": "h", "className": "traefik"}, nil, nil, []string{"Ingress"}},
		{"by controller", values{"host": "h", "controller": "traefik"}, nil, verified, []string{"Ingress", "ServersTransport"}},
		{"no host", values{"controller": "traefik"}, nil, nil, nil},
		{"nginx", values{"host": "h", "className": "nginx"}, values{"a/b": "c: d"}, map[string]string{"a/b": "c: d"}, []string{"Ingress"}},
		{
			"own transport",
			values{"host": "h", "controller": "traefik", "caSecret": ""},
			values{transport: "own@file"},
			map[string]string{scheme: "https", transport: "own@file"},
			[]string{"Ingress"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			set := values{"ingress": tt.ingress, "service": values{"annotations": tt.annotations}}
			_, clients := renderServices(t, set)
			if diff := cmp.Diff(tt.wantAnnotations, clients.Metadata.Annotations); diff != "" {
				t.Errorf("the Service's annotations (-want +got)\n%s", diff)
			}
			if kinds := parseKinds(t, renderChart(t, set, "ingress.yaml")); !slices.Equal(kinds, tt.wantKinds) {
				t.Errorf("the chart makes %v, want %v", kinds, tt.wantKinds)
			}
		})
	}
}

func TestChartHTTPRoute(t *testing.T) {
	route := map[string]any{"host": "tasks.example", "parentRefs": []any{map[string]any{"name": "public"}}}
	out := renderChart(t, map[string]any{"httpRoute": route}, "masters.yaml", "httproute.yaml")
	if kinds := parseKinds(t, out); !slices.Equal(kinds, []string{"StatefulSet", "HTTPRoute", "BackendTLSPolicy"}) {
		t.Errorf("the chart makes %v", kinds)
	}
	for _, want := range []string{"local,tasks.example\n", `parentRefs: [{"name":"public"}]`, "timeouts: {request: 0s}", "hostname: taskraft.tasks.svc\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in what the chart makes", want)
		}
	}
}
