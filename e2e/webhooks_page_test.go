package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestWebhooksPage runs the example and the webhook in docs/guides/webhooks.md, with the
// application on a free port.
func TestWebhooksPage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs/guides/webhooks.md"))
	must(t, err)
	examples, err := filepath.Abs(filepath.Join(repoRoot, "examples"))
	must(t, err)
	ports, err := localcluster.FreePorts(1)
	must(t, err)
	block := testedBlockPattern.FindSubmatch(text)
	_, after, ok := bytes.Cut(text, []byte("taskraft submit -f -"))
	if block == nil || !ok {
		t.Fatal("docs/guides/webhooks.md has no block of tested commands, or no webhook")
	}
	webhook, _, _ := bytes.Cut(after, []byte("```"))
	script := string(block[1]) + "taskraft submit -f -" + string(webhook) + `
taskraft worker run --queue video --allow-command echo --exit-when-done
taskraft worker run --queue mail --post http://127.0.0.1:3000/task --sign-key sign.key --exit-when-done
kill $!
`
	script = strings.NewReplacer("3000", strconv.Itoa(ports[0]), "examples/", examples+"/").Replace(script)
	cmd := exec.CommandContext(withTimeout(t, time.Minute), "bash", "-euxo", "pipefail")
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","), "PATH="+filepath.Dir(c.Binary())+":"+os.Getenv("PATH"))
	cmd.Dir = c.Dir()
	cmd.Stdin = strings.NewReader(script)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	must(t, err)
	for id, want := range map[uint64]string{1: `{"sent": "ada@example.org"}`, 3: `{"told": "everybody who waits for it"}`} {
		task, err := cl.Get(withTimeout(t, time.Minute), id)
		if err != nil || task.GetState() != taskraftv1.TaskState_SUCCEEDED || string(task.GetResult()) != want {
			t.Errorf("task %d is %v (%v), want %s", id, task, err, want)
		}
	}
}
