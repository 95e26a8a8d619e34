package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

func TestCommandsGoToTheClusterOfTheQueue(t *testing.T) {
	a, b := tasktest.Start(t), tasktest.Start(t)
	clusterMap, err := json.Marshal(map[string]any{
		"clusters": map[string]any{
			"a": map[string]any{"masters": a.Addrs()}, "b": map[string]any{"masters": b.Addrs()},
			"none": map[string]any{"masters": []string{"127.0.0.1:1"}, "token_file": "not on this machine"},
		},
		"queues": map[string]any{"images": "b", "*": "a"},
	})
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"TASKRAFT_CLUSTERS=" + writeTempFile(t, "clusters.json", string(clusterMap)), "TASKRAFT_MASTERS=127.0.0.1:1"}
	for want, args := range map[*tasktest.Master][]string{
		a: {"submit", "--kind", "k"},
		b: {"submit", "--kind", "k", "--queue", "images"},
	} {
		runIn(t, env, "", args...).wantCode(t, 0)
		if task, err := want.Client().Get(t.Context(), 1); err != nil || task.GetSpec().GetKind() != "k" {
			t.Errorf("%s: %v, %v", args, task, err)
		}
	}
	if r := runIn(t, env, "", "task", "get", "1", "--cluster", "b", "-o", "json"); r.code != 0 || !strings.Contains(r.out, `"images"`) {
		t.Errorf("--cluster: code %d, %s%s", r.code, r.out, r.errOut)
	}
	if _, err := a.Client().Submit(t.Context(), client.Task{Queue: "images"}); err != nil {
		t.Fatal(err)
	}
	direct := runIn(t, env, "", "submit", "--kind", "k", "--queue", "images", "--masters", a.Addrs()[0])
	if direct.code != 0 || strings.TrimSpace(direct.out) != "3" {
		t.Errorf("--masters: code %d, %s%s", direct.code, direct.out, direct.errOut)
	}
	runIn(t, env, `{"queue":"images","kind":"k"}`, "submit", "-f", "-").wantCode(t, exit.Usage, "stdin:1", "a queue in cluster b, want a queue in cluster a")
}

func TestClusterMapErrors(t *testing.T) {
	file := writeTempFile(t, "clusters.json", `{"clusters": {"a": {"masters": ["127.0.0.1:1"]}}, "queues": {"*": "b"}}`)
	good := writeTempFile(t, "good.json", `{"clusters": {"a": {"masters": ["127.0.0.1:1"]}}, "queues": {"*": "a"}}`)
	for want, args := range map[string][]string{
		file + ": queues.*: there is no cluster b":                              {"submit", "--kind", "k", "--clusters", file},
		`there is no such cluster (got "c", want a)`:                            {"task", "get", "1", "--clusters", good, "--cluster", "c"},
		"no --clusters file defines this cluster":                               {"task", "get", "1", "--cluster", "c"},
		"both provide credentials: put the credentials file in the cluster map": {"task", "get", "1", "--clusters", good, "--cluster", "a", "--token-file", file},
		"--cluster and --masters: both select a cluster":                        {"task", "get", "1", "--clusters", good, "--cluster", "a", "--masters", "127.0.0.1:1"},
	} {
		run(t, args...).wantCode(t, exit.Usage, want)
	}
}
