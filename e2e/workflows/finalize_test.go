package workflows

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// releaseBeforeBlobs is the commit of a release with feature level 4, which has no large values.
const releaseBeforeBlobs = "1c673be"

// TestFinalizeReachesConnectedWorkers is conformance case 24. Workers that connected before the
// feature level allowed large values must get tasks with large values after cluster finalize, and
// must keep their running attempts.
func TestFinalizeReachesConnectedWorkers(t *testing.T) {
	s := prepareEnv(t, languages)
	s.useRelease(t, releaseBeforeBlobs)
	s.startMasters(t, "")
	s.startWorkers(t, languages)
	for _, language := range languages {
		testFanOut(s.newCaseRun(t, language), 1, 1, false)
	}
	s.upgradeMasters(t)

	r := s.newCaseRun(t, "push")
	must(t, s.startProcess("push", repoRoot, s.Binary(), "worker", "run", "-q", "push", "--allow-command", "true", "--push", "127.0.0.1:0"))
	command := r.newTask("command", map[string]any{"argv": []string{"true"}})
	r.awaitState(r.submit(command), taskraftv1.TaskState_SUCCEEDED)
	running := map[string]uint64{}
	for _, language := range languages {
		running[language] = s.newCaseRun(t, language).start("beside", nil)
		r.awaitStep(running[language], "check")
	}

	_, err := s.client.Finalize(r.ctx, feature.Blobs, false)
	must(t, err)
	r.awaitState(r.submit(padToBlob(command)), taskraftv1.TaskState_SUCCEEDED)
	for language, id := range running {
		r.expectResult(r.submit(padToBlob(s.newCaseRun(t, language).newTask("pad", 1))), `"x"`)
		r.writeEffect(id, "answer")
		if attempts := r.expectDead(id, "no stock").GetAttempts(); attempts != 1 {
			t.Errorf("%s: the running task took %d attempts, want 1", language, attempts)
		}
	}
}

// useRelease makes the masters start with the binary of a released commit. It skips the test if the
// clone lacks that commit.
func (s *testEnv) useRelease(t *testing.T, commit string) {
	t.Helper()
	list, err := exec.Command(repoRoot+"/scripts/released.sh", "--list").Output()
	must(t, err)
	if !strings.Contains(string(list), commit) {
		t.Skip("this clone lacks the released commits")
	}
	released, err := filepath.Abs(repoRoot + "/bin/taskraft-" + commit)
	must(t, err)
	must(t, exec.Command(repoRoot+"/scripts/released.sh", released, commit).Run())
	for _, m := range s.Masters() {
		m.Binary = released
	}
}

// upgradeMasters restarts the masters one after another with the current binary.
func (s *testEnv) upgradeMasters(t *testing.T) {
	t.Helper()
	for _, m := range s.Masters() {
		must(t, m.Kill())
		m.Binary = ""
		must(t, m.Start())
		must(t, s.AwaitCatchUp(t.Context(), m))
	}
}

// padToBlob pads a task's JSON payload with spaces, so that it is stored as a blob.
func padToBlob(t client.Task) client.Task {
	t.Payload = slices.Concat(t.Payload, []byte(strings.Repeat(" ", 200_000)))
	return t
}
