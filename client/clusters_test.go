package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
)

// openClusters starts two clusters named "old" and "new", and opens a cluster map for them. The
// queue "moving" is being moved from old to new.
func openClusters(t *testing.T) (clusters *client.Clusters, oldMaster, newMaster *tasktest.Master) {
	t.Helper()
	oldMaster, newMaster = tasktest.Start(t), tasktest.Start(t)
	file := filepath.Join(t.TempDir(), "clusters.json")
	data, err := json.Marshal(map[string]any{
		"clusters": map[string]any{"old": map[string]any{"masters": oldMaster.Addrs()}, "new": map[string]any{"masters": newMaster.Addrs()}},
		"queues":   map[string]any{"mail": "new", "moving": []string{"new", "old"}, "*": "old"},
	})
	if err == nil {
		err = os.WriteFile(file, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if clusters, err = client.OpenClusters(file, client.Config{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { clusters.Close() })
	return clusters, oldMaster, newMaster
}

func TestTasksAreRoutedToTheirQueuesCluster(t *testing.T) {
	clusters, oldMaster, newMaster := openClusters(t)
	for queue, want := range map[string]struct {
		name string
		m    *tasktest.Master
	}{"mail": {"new", newMaster}, "moving": {"new", newMaster}, "": {"old", oldMaster}, "other": {"old", oldMaster}} {
		c := clusters.For(queue)
		r, err := c.Submit(t.Context(), client.Task{Queue: queue, Kind: "for " + queue})
		if err != nil || r.Cluster != want.name || clusters.Named(r.Cluster) != c {
			t.Fatalf("queue %q: %+v, %v, want cluster %s", queue, r, err, want.name)
		}
		if got, err := want.m.Client().Get(t.Context(), r.ID); err != nil || got.GetSpec().GetKind() != "for "+queue {
			t.Errorf("queue %q: cluster %s has %v, %v", queue, want.name, got, err)
		}
		if _, _, err := c.Cancel(t.Context(), r.ID, ""); err != nil {
			t.Errorf("queue %q: %v", queue, err)
		}
	}
	if clusters.Named("none") != nil || clusters.Named("") != nil {
		t.Error("there is a client without a cluster")
	}
}

// A client that calls only one cluster needs no token for the others.
func TestOpenClusterOpensOnlyOneCluster(t *testing.T) {
	m := tasktest.Start(t)
	file := filepath.Join(t.TempDir(), "clusters.json")
	clusterMap, err := json.Marshal(map[string]any{
		"clusters": map[string]any{"a": map[string]any{"masters": m.Addrs()}, "b": map[string]any{"masters": []string{"127.0.0.1:1"}, "token_file": "none"}},
		"queues":   map[string]any{"mail": "b", "*": "a"},
	})
	if err == nil {
		err = os.WriteFile(file, clusterMap, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.OpenCluster(file, "a", client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if r, err := c.Submit(t.Context(), client.Task{}); err != nil || r.Cluster != "a" {
		t.Errorf("a submit: %+v, %v", r, err)
	}
	if _, err := c.Submit(t.Context(), client.Task{Queue: "mail"}); err == nil {
		t.Error("it took a task of another cluster")
	}
	for name, want := range map[string]string{"b": "clusters.b: ", "c": `there is no cluster "c": want a, b`} {
		if _, err := client.OpenCluster(file, name, client.Config{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("cluster %s: %v, want %s", name, err, want)
		}
	}
}

// Tasks that are submitted together share one log entry, so none of them can be in another cluster.
func TestSubmitsCannotSpanClusters(t *testing.T) {
	clusters, _, _ := openClusters(t)
	old := clusters.Named("old")
	parent, err := clusters.For("mail").Submit(t.Context(), client.Task{Queue: "mail"})
	if err != nil {
		t.Fatal(err)
	}
	mail, moving := client.Task{Queue: "mail"}, client.Task{Queue: "moving"}
	for name, c := range map[string]struct {
		act    func(context.Context) error
		fields []string
	}{
		"one task": {func(ctx context.Context) error {
			_, err := old.Submit(ctx, mail)
			return err
		}, []string{"queue"}},
		"a handle": {func(ctx context.Context) error {
			_, err := old.SubmitAsync(ctx, mail).Result()
			return err
		}, []string{"queue"}},
		"many tasks": {func(ctx context.Context) error {
			_, err := old.SubmitMany(ctx, []client.Task{{}, mail, moving})
			return err
		}, []string{"tasks[1].queue", "tasks[2].queue"}},
		"a batch": {func(ctx context.Context) error {
			_, err := old.SubmitBatch(ctx, client.Batch{Tasks: []client.Task{{}, mail}, FollowUp: []client.Task{moving, mail}, OnSuccess: []client.Task{mail}})
			return err
		}, []string{"tasks[1].queue", "batch.follow_up[1].queue", "batch.on_success[0].queue"}},
		"follow-ups": {func(ctx context.Context) error {
			_, err := old.Submit(ctx, client.Task{OnSuccess: []client.Task{moving, mail}, OnDead: []client.Task{mail}})
			return err
		}, []string{"on_success[1].queue", "on_dead[0].queue"}},
		"a child": {func(ctx context.Context) error {
			_, err := old.Submit(ctx, client.Task{AfterReceipts: []client.Receipt{parent}})
			return err
		}, []string{"after_receipts[0]"}},
		"a schedule": {func(ctx context.Context) error {
			_, err := old.CreateSchedule(ctx, client.Schedule{Name: "s", Cron: "@daily", Task: mail})
			return err
		}, []string{"spec.task.queue"}},
	} {
		err := c.act(t.Context())
		e, ok := errors.AsType[*client.Error](err)
		if !ok || !strings.Contains(err.Error(), "in cluster new, want a ") || !strings.Contains(err.Error(), " in cluster old") {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var fields []string
		for _, f := range e.Fields {
			fields = append(fields, f.Name)
		}
		if !slices.Equal(fields, c.fields) {
			t.Errorf("%s: refused are %q, want %q", name, fields, c.fields)
		}
	}
	child, err := clusters.For("mail").Submit(t.Context(), client.Task{Queue: "mail", AfterReceipts: []client.Receipt{parent}})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := clusters.For("mail").Get(t.Context(), child.ID); err != nil || !slices.Equal(got.GetSpec().GetAfter(), []uint64{parent.ID}) {
		t.Errorf("the child waits for %v, %v, want task %d", got.GetSpec().GetAfter(), err, parent.ID)
	}
}

// Code that is written for a cluster map also works with a single cluster and no map.
func TestClustersWithoutAMap(t *testing.T) {
	m := tasktest.Start(t)
	clusters, err := client.OpenClusters("", client.Config{Masters: m.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer clusters.Close()
	c := clusters.For("mail")
	r, err := c.Submit(t.Context(), client.Task{Queue: "mail"})
	if err != nil || r.Cluster != "" || clusters.Named(r.Cluster) != c || clusters.For("other") != c {
		t.Errorf("%+v, %v", r, err)
	}
	for _, file := range []string{filepath.Join(t.TempDir(), "none"), "clusters_test.go"} {
		if _, err := client.OpenClusters(file, client.Config{}); err == nil || !strings.Contains(err.Error(), file) {
			t.Errorf("%s: %v", file, err)
		}
	}
}
