package workflows

import (
	"context"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

var (
	childCount  = flag.Int("children", 1500, "child tasks of the large fan-outs")
	caseTimeout = flag.Duration("patience", 5*time.Minute, "after which a case counts as hung")
)

func TestWorkflows(t *testing.T) {
	s := newEnv(t)
	t.Run("full queue", func(t *testing.T) { // runs first, while the queues are empty
		for _, language := range languages {
			t.Run(language, func(t *testing.T) { testFullQueue(s.newCaseRun(t, language)) })
		}
	})
	t.Run("calm", s.runCases)
	t.Run("large", func(t *testing.T) {
		for _, language := range languages {
			for form, native := range map[string]bool{"helper": false, "native": true} {
				t.Run(language+"/"+form, func(t *testing.T) { testFanOut(s.newCaseRun(t, language), *childCount, 1, native) })
			}
		}
	})
	t.Run("crash", func(t *testing.T) {
		for _, language := range languages {
			t.Run(language, func(t *testing.T) { testSagaCutOffInItsLastStep(s.newCaseRun(t, language)) })
		}
	})
	t.Run("deadline", func(t *testing.T) {
		for _, language := range languages {
			t.Run(language, func(t *testing.T) {
				t.Parallel()
				testSagaCompensatesAtItsDeadline(s.newCaseRun(t, language))
			})
		}
	})
	t.Run("released", s.testReleasedWorker)
	t.Run("kills", s.runCasesWithKills)
}

// runCasesWithKills repeats the cases until killWorkersAndLeaders has finished.
func (s *testEnv) runCasesWithKills(t *testing.T) {
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		if err := s.killWorkersAndLeaders(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	for again := true; again && !t.Failed(); {
		s.runCases(t)
		select {
		case <-killed:
			again = false
		default:
		}
	}
	<-killed
}

// runCases runs all cases in all languages concurrently. It ignores -parallel, because the cases
// mostly wait.
func (s *testEnv) runCases(t *testing.T) {
	var wg sync.WaitGroup
	for _, language := range languages {
		for name, check := range workflowCases {
			wg.Go(func() { t.Run(language+"/"+name, func(t *testing.T) { check(s.newCaseRun(t, language)) }) })
		}
	}
	wg.Wait()
}

// killWorkersAndLeaders kills and restarts every worker three times, and the leader twice. Three
// crashes are too few for a task to count as a poison task.
func (s *testEnv) killWorkersAndLeaders(ctx context.Context) error {
	for round := range 3 {
		if err := sleep.For(ctx, time.Duration(300+700*round)*time.Millisecond); err != nil {
			return err
		}
		for _, language := range languages {
			if err := s.startWorker(language, repoRoot); err != nil {
				return err
			}
		}
		if round == 0 {
			continue
		}
		leader, err := s.Leader(ctx)
		if err == nil {
			err = leader.Kill()
		}
		if err == nil {
			_, err = s.NextLeader(ctx, leader)
		}
		if err == nil {
			err = leader.Start()
		}
		if err != nil {
			return fmt.Errorf("replace the leader: %w", err)
		}
	}
	return nil
}

// testReleasedWorker checks that the latest release's worker can finish a workflow at the current
// feature level.
func (s *testEnv) testReleasedWorker(t *testing.T) {
	list, err := exec.Command(repoRoot+"/scripts/released.sh", "--list").Output()
	must(t, err)
	commits := strings.Fields(string(list))
	if len(commits) == 0 {
		t.Skip("this clone lacks the released commits")
	}
	tree, err := exec.Command(repoRoot+"/scripts/released.sh", "--tree", commits[len(commits)-1]).Output()
	must(t, err)
	must(t, s.startWorker("released", strings.TrimSpace(string(tree))))
	r := s.newCaseRun(t, "released")
	id := r.start("order", nil)
	r.awaitOpenWait(id, "approve")
	r.signal(id, "approve", 2)
	r.expectResult(id, `[1,2,4]`)
}
