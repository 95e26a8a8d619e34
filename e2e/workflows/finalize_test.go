package workflows

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// previousRelease is the commit of the release with feature level 7, whose sagas do not compensate
// after a cancellation.
const previousRelease = "7b74943"

// TestFinalizeReachesConnectedWorkers is conformance case 24. Workers that connected at the previous
// feature level must get the runs that compensate after cluster finalize, and must keep their
// running attempts.
func TestFinalizeReachesConnectedWorkers(t *testing.T) {
	s := prepareEnv(t, languages)
	s.useRelease(t, previousRelease)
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

	_, err := s.client.Finalize(r.ctx, feature.Compensations, false)
	must(t, err)
	r.awaitState(r.submit(command), taskraftv1.TaskState_SUCCEEDED)
	for language, id := range running {
		// A worker may need a few seconds to learn of the new level.
		must(t, localcluster.Poll(r.ctx, time.Second, language+" compensates", s.newCaseRun(t, language).cancelledTripCompensates))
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

// cancelledTripCompensates cancels a new trip, and reports whether its charge was refunded.
func (r *caseRun) cancelledTripCompensates() bool {
	r.Helper()
	id, _ := r.startTrip(r.newTask("trip", nil), "approve")
	r.cancel(id)
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	return slices.ContainsFunc(r.readEffects(id), func(e ledgerEffect) bool { return e.name == "refund" })
}
