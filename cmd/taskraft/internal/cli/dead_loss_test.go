package cli

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

// scriptedCluster runs command lines against a master of its own.
type scriptedCluster struct {
	*testing.T
	addr string
}

func newScriptedCluster(t *testing.T) scriptedCluster {
	m, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return scriptedCluster{t, m.Addrs()[0]}
}

func (c scriptedCluster) run(line string) runResult {
	return run(c.T, append(strings.Fields(line), "--masters", c.addr)...)
}

// do expects success, out on stdout and warning on stderr. Without a warning, stderr must not mention dead letters.
func (c scriptedCluster) do(line, out, warning string) {
	c.Helper()
	r := c.run(line)
	if r.code != exit.OK || !strings.Contains(r.out, out) || !strings.Contains(r.errOut, warning) || (warning == "" && strings.Contains(r.errOut, "dead letter")) {
		c.Errorf("%s: want %q and the warning %q, got %+v", line, out, warning, r)
	}
}

// awaitOutput repeats a command line until its stdout or stderr contains text.
func (c scriptedCluster) awaitOutput(line, text string) {
	c.Helper()
	deadline := time.Now().Add(time.Minute)
	for r := c.run(line); !strings.Contains(r.out+r.errOut, text); r = c.run(line) {
		if time.Now().After(deadline) {
			c.Fatalf("%s: want %q, got %+v", line, text, r)
		}
		<-time.After(20 * time.Millisecond)
	}
}

func TestChangesCountDeadLetters(t *testing.T) {
	backup := filepath.Join(t.TempDir(), "backup")
	c := newScriptedCluster(t)
	c.do("submit --queue mail --kind send --count 5", "", "")
	c.do("task kill 1 2 3 4 5", "", "")
	c.do("queue set mail --retain-dead-count 1 --dry-run", "would delete 0 dead letters", "queue mail moves 4 of its dead letters to the archive")
	c.do("queue set mail --retain-dead-count 1 --archive-payloads=false --dry-run", "would delete 4 dead letters", "")
	c.do("cluster retention --count 2 --dry-run", "would delete 0 dead letters", "the cluster moves 3 of its dead letters to the archive")
	c.do("queue set mail --retain 1s --retain-count 0", "", "warning: queue mail keeps SUCCEEDED and CANCELLED tasks for at most 1s instead of 30d")
	c.do("queue set mail --retain-dead-count 1 --dry-run", "would delete 4 dead letters in queue mail", "")
	c.do("cluster retention --count 2 --dry-run -o jsonl", `{"dead_letters_deleted":3}`, "")
	c.do("snapshot save "+backup, "", "")
	c.do("queue set mail --retain-dead-count 3", "", "deletes 2 dead letters in queue mail")

	c = newScriptedCluster(t)
	c.do("snapshot restore --paused "+backup, "", "")
	c.do("queue set mail --retain-dead-count 0", "paused by a restore", "")
	c.do("queue resume mail --dry-run", "would delete 5 dead letters", "")
	c.do("cluster resume --dry-run", "resuming deletes 5 dead letters", "")
	c.do("task retry 1", "", "")
	c.do("queue resume mail", "", "deletes 4 dead letters")
}

func TestResumingCountsOverdueTasks(t *testing.T) {
	backup := filepath.Join(t.TempDir(), "backup")
	c := newScriptedCluster(t)
	c.do("queue pause charges", "", "")
	c.do("snapshot save "+backup, "", "")

	c = newScriptedCluster(t)
	c.do("snapshot restore "+backup, "", "")
	c.do("cluster resume --dry-run", "resuming expires nothing", "")
	ids := strings.Fields(c.run("submit --queue charges --kind charge --count 3 --deadline 1ms").out)
	c.awaitOutput("cluster resume --dry-run", "resuming expires 3 overdue tasks")
	c.do("task cancel "+ids[0], "", "")
	c.do("queue resume charges --dry-run", "", "resuming queue charges expires 2 of its tasks")
	c.do("cluster resume", "this expires 2 overdue tasks", "")
}

func TestDeadCommandsMentionTheArchive(t *testing.T) {
	c := newScriptedCluster(t)
	for i, settings := range []string{"mail", "secrets --archive-payloads=false"} {
		id := strconv.Itoa(i + 1)
		c.run("queue set " + settings + " --retain-dead-count 0")
		c.do("submit --kind send --queue "+strings.Fields(settings)[0], "", "")
		c.do("task kill "+id, "", "")
		c.awaitOutput("task list --archived -o name", id+"\n")
	}
	for _, command := range []string{"list", "groups", "messages"} {
		c.do("dead "+command+" --queue mail", "", "no matches outside the archive")
		c.do("dead "+command+" --queue mail", "", "taskraft task list --archived --filter")
		c.do("dead "+command+" --queue other", "", "no dead tasks")
	}
	c.do("task list --archived --filter state=DEAD -o name", "2\n1\n", "")
	c.awaitOutput("queue set mail --retain-dead 1s --dry-run", "has passed for 1 of the archived dead letters of queue mail")
	c.do("dead retry --all --yes", "1", "archived without their payloads (1, such as task 2)")
	c.do("dead retry --all", "", "no dead task can be retried in bulk")
}

func TestKeyOfADeletedTaskCanBeReleased(t *testing.T) {
	c := newScriptedCluster(t)
	const submit = "submit --kind charge --request-id order-17"
	c.do(submit, "1\n", "")
	c.do("task signal 1 approve -o jsonl", `{"id":"1","name":"approve"}`, "")
	c.do("task kill 1", "", "")
	c.do("task delete 1", "", "")
	c.do("task release-key order-17", "", "released")
	c.run("task release-key order-17").wantCode(t, exit.NotFound, "was not released")
	c.do(submit, "2\n", "")
}
