package clustermap

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// sharedCases holds the test cases that all SDKs run.
type sharedCases struct {
	Map    json.RawMessage
	Places map[string][]string
	Errors [][2]string
}

func readSharedCases(t *testing.T) (c sharedCases) {
	data, err := os.ReadFile("../../../sdk/testdata/clustermap.json")
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRead(t *testing.T) {
	c := readSharedCases(t)
	file := filepath.Join(t.TempDir(), "clusters.json")
	if err := os.WriteFile(file, c.Map, 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := Read(file)
	if err != nil {
		t.Fatal(err)
	}
	want := []Cluster{
		{Name: "main", Masters: []string{"127.0.0.1:7400"}, TokenFile: filepath.Join(filepath.Dir(file), "main.token")},
		{Name: "media", Masters: []string{"127.0.0.1:8400", "127.0.0.1:8410"}},
	}
	if diff := cmp.Diff(want, m.Clusters); diff != "" {
		t.Error(diff)
	}
	for queue, want := range c.Places {
		if diff := cmp.Diff(want, m.ClustersFor(queue)); diff != "" {
			t.Errorf("queue %q: %s", queue, diff)
		}
	}
	if m.Cluster("media") != &m.Clusters[1] || m.Cluster("none") != nil || m.Names() != "main, media" {
		t.Errorf("clusters are not found by name: %s", m.Names())
	}
}

func TestErrorsNameFileKeyAndCause(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clusters.json")
	refused := func(content, want string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(file); err == nil || !strings.HasPrefix(err.Error(), file+": "+want) {
			t.Errorf("%s\ngot  %v\nwant %s", content, err, want)
		}
	}
	for _, c := range readSharedCases(t).Errors {
		refused(c[0], c[1])
	}
	refused("clusters:", "is no JSON: ")
	refused(`{"clusters": {"a": {"http": ["127.0.0.1:7402"]}}, "queues": {"*": "a"}}`, "clusters.a.masters: missing: this program needs the masters' gRPC addresses")
	if _, err := Read(filepath.Join(t.TempDir(), "none")); err == nil || !strings.HasPrefix(err.Error(), "read the cluster map: open ") {
		t.Errorf("a missing file: %v", err)
	}
}
