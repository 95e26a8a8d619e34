package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

var updateManifest = flag.Bool("update", false, "write deploy/kubernetes/taskraft.yaml anew from the chart")

const chartDir = repoRoot + "/deploy/chart/taskraft"

// chartTemplates lists the chart's manifest templates, in the order in which the tests render them.
var chartTemplates = []string{"services.yaml", "masters.yaml", "workers.yaml", "servicemonitor.yaml", "networkpolicy.yaml", "ingress.yaml", "httproute.yaml"}

// TestKubernetesManifest checks that the manifest for users without Helm equals the chart's default
// output.
func TestKubernetesManifest(t *testing.T) {
	const file = repoRoot + "/deploy/kubernetes/taskraft.yaml"
	want := renderChart(t, nil, chartTemplates...)
	if *updateManifest {
		must(t, os.WriteFile(file, []byte(want), 0o644))
	}
	got, err := os.ReadFile(file)
	must(t, err)
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("deploy/kubernetes/taskraft.yaml is not what the chart makes: go test ./e2e -run %s -update writes it (-chart +file)\n%s", t.Name(), diff)
	}
}

// TestChartBackups renders both kinds of store, and looks up each variable in the configuration reference.
func TestChartBackups(t *testing.T) {
	reference, err := os.ReadFile(repoRoot + "/docs/reference/configuration.md")
	must(t, err)
	for _, tt := range []struct {
		backup map[string]any
		want   []string
	}{
		{
			map[string]any{"store": "s3://b/p", "endpoint": "https://s3.example", "region": "r", "credentialsSecret": "s3", "instanceRole": true},
			[]string{`STORE, value: "s3://b/p"`, `ENDPOINT, value: "https://s3.example"`, `secretRef: {name: "s3"}`, "emptyDir", `serviceAccountName: "a"`},
		},
		{
			map[string]any{"claim": "shared", "keySecret": "k"},
			[]string{`STORE, value: "/backups"`, "mountPath: /backups}", `claimName: "shared"`, `secretName: "k"`, "BACKUP_KEY_FILE"},
		},
	} {
		out := renderChart(t, map[string]any{"backup": tt.backup, "serviceAccountName": "a"}, "masters.yaml")
		parseKinds(t, out)
		for _, want := range tt.want {
			if !strings.Contains(out, want) {
				t.Errorf("%q is not in the manifest for %v", want, tt.backup)
			}
		}
		for word := range strings.FieldsSeq(strings.ReplaceAll(out, ",", " ")) {
			if strings.HasPrefix(word, "TASKRAFT_") && !strings.Contains(string(reference), word) {
				t.Errorf("%s is not a setting", word)
			}
		}
	}
}

// TestChartRenders checks that each configured value appears in the output, and that the output is
// valid YAML.
func TestChartRenders(t *testing.T) {
	out := renderChart(t, map[string]any{
		"masters": 5, "shareNodes": true, "httpHosts": []any{"tasks.example"}, "extraArgs": []any{"--raft-timing=wan"},
		"nodeSelector": map[string]any{"disk": "fast"}, "tolerations": []any{map[string]any{"key": "tasks"}},
		"imagePullSecrets": []any{map[string]any{"name": "registry"}}, "image": map[string]any{"repository": "example/taskraft", "tag": "2.0"},
		"storage": map[string]any{"size": "1Ti", "className": "local"},
		"workers": map[string]any{"replicas": 2, "image": "example/work", "allowCommands": []any{"gzip"}, "extraArgs": []any{"--ttl=5s"}},
	}, chartTemplates...)
	for _, want := range []string{
		"replicas: 5\n", "taskraft-4=taskraft-4.taskraft-masters.$(NAMESPACE).svc:7401\n", "local,tasks.example\n", `- "--raft-timing=wan"`,
		`nodeSelector: {"disk":"fast"}`, `tolerations: [{"key":"tasks"}]`, `imagePullSecrets: [{"name":"registry"}]`, "image: example/taskraft:2.0\n",
		"storageClassName: local\n", "storage: 1Ti}", "replicas: 2\n", "image: example/work\n", `- "--allow-command=gzip"`, "- --confine\n", `- "--ttl=5s"`,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in what the chart makes", want)
		}
	}
	if strings.Contains(out, "podAntiAffinity") {
		t.Error("masters may not share a node, though shareNodes is set")
	}
	if kinds := parseKinds(t, out); !slices.Equal(kinds, []string{"Service", "Service", "PodDisruptionBudget", "StatefulSet", "Deployment"}) {
		t.Errorf("the chart makes %v", kinds)
	}
	if notes := renderChart(t, nil, "NOTES.txt"); !strings.Contains(notes, "create secret generic taskraft --from-file=cluster.key") {
		t.Errorf("the notes do not say how to make the secret:\n%s", notes)
	}
}

// identityValues turn on single sign-on and workload identity.
var identityValues = map[string]any{
	"oidcSecret": "sso",
	"workers":    map[string]any{"replicas": 1, "image": "example/work", "audience": "queue", "serviceAccountName": "mailer"},
}

func TestChartIdentity(t *testing.T) {
	manifest := renderChart(t, identityValues, chartTemplates...)
	if c := parseContainer(t, manifest, "Deployment"); len(c.EnvFrom) != 0 || len(c.Env) != 2 {
		t.Errorf("want a token file and a CA file in place of the secret: %+v", c)
	}
	out := manifest + renderChart(t, identityValues, "NOTES.txt")
	for _, want := range []string{
		"--oidc-secret-file=/etc/taskraft-oidc/oidc.secret\n", "mountPath: /etc/taskraft-oidc,", `{secretName: "sso", defaultMode: 0440}`,
		`path: token, audience: "queue"`, `configMap: {name: "taskraft-ca"}`, "--audience queue\n", "--audience queue --keys -\n", "--subject system:serviceaccount:tasks:mailer\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in what the chart makes", want)
		}
	}
}

func TestChartRoutesOneHost(t *testing.T) {
	set := map[string]any{"host": "tasks.example", "className": "nginx", "tlsSecret": "public", "annotations": map[string]any{"a/b": "c: d"}}
	out := renderChart(t, map[string]any{"ingress": set}, "masters.yaml", "ingress.yaml")
	if kinds := parseKinds(t, out); !slices.Equal(kinds, []string{"StatefulSet", "Ingress"}) {
		t.Errorf("the chart makes %v", kinds)
	}
	for _, want := range []string{
		"local,tasks.example\n", `host: "tasks.example"`, `ingressClassName: "nginx"`, `secretName: "public"`, `"a/b": "c: d"`,
		"proxy-ssl-protocols: TLSv1.3\n", `proxy-ssl-secret: "tasks/taskraft-ca"`,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in what the chart makes", want)
		}
	}
}

func TestChartLeavesReplicasToAnAutoscaler(t *testing.T) {
	for _, replicas := range []int{0, 2} {
		out := renderChart(t, map[string]any{"workers": map[string]any{"autoscaled": true, "replicas": replicas, "image": "example/work"}}, "workers.yaml")
		if !slices.Equal(parseKinds(t, out), []string{"Deployment"}) || strings.Contains(out, "replicas") {
			t.Errorf("want a Deployment without replicas:\n%s", out)
		}
	}
}

func TestChartAnnotatesPodsAndTurnsOffServiceLinks(t *testing.T) {
	annotations := map[string]any{"example.com/note": "a: {b}"}
	set := map[string]any{"podAnnotations": annotations, "workers": map[string]any{"replicas": 1, "image": "example/work", "podAnnotations": annotations}}
	for _, name := range []string{"masters.yaml", "workers.yaml"} {
		var object struct {
			Spec struct {
				Template struct{ Metadata, Spec map[string]any }
			}
		}
		must(t, yaml.Unmarshal([]byte(renderChart(t, set, name)), &object))
		if pod := object.Spec.Template; !cmp.Equal(pod.Metadata["annotations"], any(annotations)) || pod.Spec["enableServiceLinks"] != false {
			t.Errorf("%s: metadata %v, enableServiceLinks %v", name, pod.Metadata, pod.Spec["enableServiceLinks"])
		}
	}
}

func TestChartPlacesPods(t *testing.T) {
	placement := map[string]any{
		"autoscaled": true, "nodeSelector": map[string]any{"gpu": "yes"}, "tolerations": []any{map[string]any{"key": "gpu"}},
		"priorityClassName": "high", "serviceAccountName": "a",
	}
	for _, out := range []string{renderChart(t, placement, "masters.yaml"), renderChart(t, map[string]any{"workers": placement}, "workers.yaml")} {
		for _, want := range []string{`nodeSelector: {"gpu":"yes"}`, `tolerations: [{"key":"gpu"}]`, `priorityClassName: "high"`, `serviceAccountName: "a"`} {
			if !strings.Contains(out, want) {
				t.Errorf("%q is not in the %v", want, parseKinds(t, out))
			}
		}
	}
}

func TestChartNetworkPolicy(t *testing.T) {
	monitoring := map[string]any{"namespaceSelector": map[string]any{"matchLabels": map[string]any{"name": "monitoring"}}}
	for _, clients := range [][]any{{}, {monitoring}} {
		var policy struct {
			Spec struct {
				Ingress []struct {
					From  []any
					Ports []struct{ Port int }
				}
			}
		}
		out := renderChart(t, map[string]any{"networkPolicy": map[string]any{"enabled": true, "clients": clients}}, "networkpolicy.yaml")
		must(t, yaml.Unmarshal([]byte(out), &policy))
		// A rule without peers would admit all traffic, and a rule without ports would include the
		// Raft port.
		rules := policy.Spec.Ingress
		if len(rules) != 2 || len(rules[0].From) != 1 || !cmp.Equal(rules[1].From[1:], clients) ||
			!slices.Equal(rules[1].Ports, []struct{ Port int }{{7400}, {7402}}) {
			t.Errorf("with the clients %v:\n%s", clients, out)
		}
	}
}

func TestChartServiceMonitor(t *testing.T) {
	out := renderChart(t, map[string]any{"serviceMonitor": map[string]any{"enabled": true, "labels": map[string]any{"release": "prometheus"}}}, "servicemonitor.yaml")
	if kinds := parseKinds(t, out); !slices.Equal(kinds, []string{"ServiceMonitor"}) {
		t.Errorf("the chart makes %v", kinds)
	}
	for _, want := range []string{
		`labels: {"release":"prometheus"}`, "serverName: taskraft.tasks.svc\n", "regex: taskraft-masters}",
		"targetLabel: job, replacement: taskraft}", `targetLabel: cluster, replacement: "taskraft"}`,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}

// TestChartSchema checks that the chart's schema, which rejects unknown keys, has the same keys as
// values.yaml.
func TestChartSchema(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(chartDir, "values.schema.json"))
	must(t, err)
	var schema valuesSchema
	must(t, json.Unmarshal(text, &schema))
	delete(schema.Properties, "global") // defined by Helm itself
	schema.checkSameKeys(t, "values.yaml", chartValues(t, nil))
	if masters := schema.Properties["masters"].Enum; !slices.Equal(masters, []any{1.0, 3.0, 5.0}) {
		t.Errorf("the schema allows %v masters", masters)
	}
}

// TestChartArchive checks that the chart's archive carries the release's version, and that its
// bytes do not depend on the umask.
func TestChartArchive(t *testing.T) {
	var packed [2][]byte
	for i, umask := range []string{"022", "077"} {
		dir := t.TempDir()
		runInDir(t, repoRoot, append(os.Environ(), "SOURCE_DATE_EPOCH=1000000000"), "sh", "-c", "umask "+umask+"; scripts/chart.sh v2.3.4-rc.1 "+dir)
		var err error
		packed[i], err = os.ReadFile(filepath.Join(dir, "taskraft-2.3.4-rc.1.tgz"))
		must(t, err)
	}
	if !bytes.Equal(packed[0], packed[1]) {
		t.Error("two archives of one chart differ")
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(packed[0]))
	must(t, err)
	files := map[string]string{}
	for archive := tar.NewReader(unzipped); ; {
		header, err := archive.Next()
		if err == io.EOF {
			break
		}
		must(t, err)
		text, err := io.ReadAll(archive)
		must(t, err)
		files[header.Name] = string(text)
	}
	if metadata := files["taskraft/Chart.yaml"]; !strings.Contains(metadata, "\nversion: 2.3.4-rc.1\nappVersion: 2.3.4-rc.1\n") {
		t.Errorf("the chart says of itself\n%s", metadata)
	}
	for _, name := range []string{"values.yaml", "values.schema.json", "templates/masters.yaml"} {
		if files["taskraft/"+name] != readRepoFile(t, "deploy/chart/taskraft/"+name) {
			t.Errorf("%s is missing or another one", name)
		}
	}
}

// valuesSchema holds the parts of values.schema.json that the tests check.
type valuesSchema struct {
	Properties map[string]valuesSchema
	Enum       []any
}

func (s valuesSchema) checkSameKeys(t *testing.T, path string, values map[string]any) {
	t.Helper()
	known := slices.Sorted(maps.Keys(s.Properties))
	used := slices.Sorted(maps.Keys(values))
	if diff := cmp.Diff(known, used); diff != "" {
		t.Errorf("%s: the schema has other keys (-schema +values)\n%s", path, diff)
	}
	for key, value := range values {
		if inner, ok := value.(map[string]any); ok && len(s.Properties[key].Properties) > 0 {
			s.Properties[key].checkSameKeys(t, path+": "+key, inner)
		}
	}
}

// renderChart renders the named templates as Helm would for a release named taskraft in the
// namespace tasks. It implements only the template functions that the chart uses.
func renderChart(t *testing.T, overrides map[string]any, names ...string) string {
	t.Helper()
	var metadata struct {
		AppVersion string `yaml:"appVersion"`
	}
	readYAML(t, filepath.Join(chartDir, "Chart.yaml"), &metadata)
	root := template.New("").Option("missingkey=error")
	root.Funcs(template.FuncMap{
		"include": func(name string, data any) (string, error) {
			var out strings.Builder
			err := root.ExecuteTemplate(&out, name, data)
			return out.String(), err
		},
		"dict": func() map[string]any { return map[string]any{} },
		"set": func(dict map[string]any, key string, value any) map[string]any {
			dict[key] = value
			return dict
		},
		"hasKey": func(dict map[string]any, key string) bool {
			_, found := dict[key]
			return found
		},
		"int": func(n float64) int { return int(n) },
		"until": func(n int) []int {
			list := make([]int, n)
			for i := range list {
				list[i] = i
			}
			return list
		},
		"default": func(fallback, value any) any {
			if value == "" {
				return fallback
			}
			return value
		},
		"toJson": func(value any) (string, error) {
			text, err := json.Marshal(value)
			return string(text), err
		},
	})
	_, err := root.ParseGlob(filepath.Join(chartDir, "templates", "*"))
	must(t, err)
	var documents []string
	for _, name := range names {
		var out bytes.Buffer
		must(t, root.ExecuteTemplate(&out, name, map[string]any{
			"Values": chartValues(t, overrides), "Chart": metadata, "Release": map[string]any{"Name": "taskraft", "Namespace": "tasks"},
		}))
		if text := strings.TrimSpace(out.String()); text != "" {
			documents = append(documents, text+"\n")
		}
	}
	return strings.Join(documents, "---\n")
}

// chartValues returns the chart's default values, merged with overrides as Helm merges them. A
// round trip through JSON converts all numbers to float64, which is the type that Helm passes to
// templates.
func chartValues(t *testing.T, overrides map[string]any) map[string]any {
	t.Helper()
	var values map[string]any
	readYAML(t, filepath.Join(chartDir, "values.yaml"), &values)
	mergeValues(values, overrides)
	text, err := json.Marshal(values)
	must(t, err)
	values = nil
	must(t, json.Unmarshal(text, &values))
	return values
}

func mergeValues(dst, src map[string]any) {
	for key, value := range src {
		old, ok := dst[key].(map[string]any)
		if inner, isMap := value.(map[string]any); ok && isMap {
			mergeValues(old, inner)
			continue
		}
		dst[key] = value
	}
}

func readYAML(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, yaml.Unmarshal(text, into))
}

// parseKinds returns the kinds of the objects in a manifest.
func parseKinds(t *testing.T, manifest string) []string {
	t.Helper()
	var kinds []string
	for documents := yaml.NewDecoder(strings.NewReader(manifest)); ; {
		var object struct{ Kind string }
		err := documents.Decode(&object)
		if err == io.EOF {
			return kinds
		}
		must(t, err)
		kinds = append(kinds, object.Kind)
	}
}
