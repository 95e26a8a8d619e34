package cli

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

// startArchiveMaster starts a master that has three dead tasks in its archive, with a JSON, a text
// and a binary payload. The returned function runs a command line against that master.
func startArchiveMaster(t *testing.T, dir string) (m *tasktest.Master, do func(line string) runResult) {
	t.Helper()
	m, err := tasktest.Open(tasktest.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	do = func(line string) runResult { return run(t, append(strings.Fields(line), "--masters", m.Addrs()[0])...) }
	do("queue set mail --retain-dead-count 0 --archive failed").wantCode(t, exit.OK)
	for _, payload := range []string{"{\n\"to\": \"ada@example.org\"}", "plain & text", "\xff\x00"} {
		if _, err := m.Client().Submit(t.Context(), client.Task{Queue: "mail", Kind: "send", Payload: []byte(payload)}); err != nil {
			t.Fatal(err)
		}
	}
	do("task kill 1 2 3").wantCode(t, exit.OK)
	return m, do
}

func TestCommandsReachTheArchive(t *testing.T) {
	_, do := startArchiveMaster(t, t.TempDir())
	ids := func(flags, want string) {
		t.Helper()
		r := do("task list -o name " + flags)
		if got := strings.Join(strings.Fields(r.out), " "); r.code != exit.OK || got != want {
			t.Errorf("%s: got %q, want %q\n%s", flags, got, want, r.errOut)
		}
	}
	for line, want := range map[string]string{"task get 1": "archived", "archive status -o jsonl": `"failed":"3"`, "cluster retention": "30 days"} {
		if r := do(line); r.code != exit.OK || !strings.Contains(r.out, want) {
			t.Errorf("%s: want %q in %+v", line, want, r)
		}
	}
	do("task retry 1").wantCode(t, exit.OK)
	ids("--text ADA@example", "1")
	ids("--archived=false", "1")
	do("task delete 2").wantCode(t, exit.OK)
	do("cluster retention --archive off").wantCode(t, exit.Error, "--yes")
	ids("--archived", "3")
	do("cluster retention --archive off --yes").wantCode(t, exit.OK)
	do("cluster retention --archive 7d").wantCode(t, exit.OK)
	ids("", "1")
}

func TestArchiveExport(t *testing.T) {
	dir := t.TempDir()
	m, do := startArchiveMaster(t, dir)
	online := do("archive export --since 1h")
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	type row struct {
		ID      string
		Payload any
		Binary  []byte `json:"payload_base64"`
	}
	want := []row{{ID: "3", Binary: []byte{0xff, 0}}, {ID: "2", Payload: "plain & text"}, {ID: "1", Payload: map[string]any{"to": "ada@example.org"}}}
	for _, r := range []runResult{online, run(t, "archive", "export", "--dir", filepath.Join(dir, "n1", "archive")), run(t, "archive", "export", "--dir", filepath.Join(dir, "n1"))} {
		r.wantCode(t, exit.OK)
		if !strings.Contains(r.out, "plain & text") {
			t.Errorf("the text is escaped: %s", r.out)
		}
		var got []row
		for line := range strings.Lines(r.out) {
			var x row
			if err := json.Unmarshal([]byte(line), &x); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			got = append(got, x)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	}
	run(t, "archive", "export", "--dir", t.TempDir()).wantCode(t, exit.Error, "no archive files")
}

func TestExportWithARestrictedToken(t *testing.T) {
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	token := filepath.Join(dir, "support.token")
	run(t, "key", "new", key).wantCode(t, exit.OK)
	m := startSoloMaster(t, "--cluster-key-file", key)
	admin := func(args ...string) {
		t.Helper()
		runIn(t, []string{"TASKRAFT_MASTERS=" + m.grpc, "TASKRAFT_CLUSTER_KEY_FILE=" + key}, "", args...).wantCode(t, exit.OK)
	}
	admin("token", "create", "support", "--may", "watch", "--may", "read:mail", "--out", token)
	admin("submit", "--queue", "mail", "--kind", "send")
	admin("submit", "--queue", "pay", "--kind", "charge", "--payload", "secret")
	admin("task", "kill", "1", "2")
	r := run(t, "archive", "export", "--masters", m.grpc, "--token-file", token)
	r.wantCode(t, exit.OK, "lacks payloads and results of queue pay")
	if strings.Contains(r.errOut, "mail") || strings.Contains(r.out, "secret") || strings.Count(r.out, "\n") != 2 {
		t.Errorf("want two tasks without payloads, and one warning: %+v", r)
	}
}

func TestArchiveMessages(t *testing.T) {
	_, do := startArchiveMaster(t, t.TempDir())
	run(t, "archive", "list").wantCode(t, exit.Usage, "taskraft task list --archived")
	do("queue delete mail --records").wantCode(t, exit.OK, "and any archived tasks")
}
