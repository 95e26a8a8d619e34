package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

func TestHandlerReports(t *testing.T) {
	type report = fsmpb.HandlerReport
	for name, c := range map[string]struct {
		report         *report
		resume, signal bool
		want           string
	}{
		"settled":               {report: &report{Settled: true}, want: "stays parked"},
		"settled, and a signal": {report: &report{Settled: true}, signal: true, want: "resumes"},
		"dropped, and a signal": {report: &report{Dropped: true}, signal: true, want: "replays"},
		"cut off, and a signal": {report: &report{CutOff: true}, signal: true, want: "replays"},
		"lost":                  {report: &report{}, want: "replays behind new work"},
		"cut off":               {report: &report{CutOff: true}, want: "has a second run behind new work"},
		"a late request":        {report: &report{Dropped: true, Settled: true}, resume: true, want: "has a second run behind new work"},
	} {
		for _, overtakes := range []bool{false, true} {
			w, id := startLongWorkflow(t)
			fence := w.startAttempt(id)
			w.advance(Millisecond)
			newer := w.submit(&fsmpb.TaskSpec{})
			w.advance(Millisecond)
			commands := []*fsmpb.Command{
				failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Suspend: &fsmpb.Suspend{
					Start:   []*fsmpb.Park{{Kind: uint32(StepSignal), Name: "a"}},
					Handler: &fsmpb.SuspendedHandler{Kept: true, ReplayAfter: Second},
				}}),
				stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: fence, Handler: c.report, Resume: c.resume}),
			}
			w.do(commands[base.Bit(overtakes)])
			w.do(commands[base.Bit(!overtakes)])
			w.m = mustRestore(t, snapshotBytes(t, w.m))
			if c.signal {
				w.sendSignal(id, "a")
			}
			w.advance(2 * Second)
			started := w.do(assignCmd(1, 2)).Tasks
			got := "replays"
			switch task := w.task(id); {
			case task.Steps().Parked:
				got = "stays parked"
			case task.ResumedFence() != 0:
				got = "resumes"
			case task.IsSecondRun():
				got = "has a second run"
			}
			if len(started) == 2 && started[0].ID == newer {
				got += " behind new work"
			}
			if got != c.want {
				t.Errorf("%s, overtaking %t: the task %s, want that it %s", name, overtakes, got, c.want)
			}
		}
	}
}

func TestALongReplayTimerEndsWithItsWorker(t *testing.T) {
	for lost, want := range map[bool]int{false: 8, true: 3} {
		w, id := startLongWorkflow(t)
		w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: w.startAttempt(id), Suspend: &fsmpb.Suspend{
			Start:   []*fsmpb.Park{{Kind: uint32(StepSignal), Name: "a"}},
			Handler: &fsmpb.SuspendedHandler{Kept: true, ReplayAfter: 8 * workerCheckInterval},
		}}))
		checks := 0
		for ; w.task(id).Steps().Parked && checks < 20; checks++ {
			if lost && checks == 2 {
				w.do(expireCmd(1))
			}
			w.m = mustRestore(t, snapshotBytes(t, w.m))
			w.advance(workerCheckInterval)
		}
		if checks != want {
			t.Errorf("worker lost: %t: the task has woken at check %d, want %d", lost, checks, want)
		}
	}
}
