package workflows

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The handler "trip" is a saga. It charges, waits for the signal "approve", calls the child "hotel", and runs the
// step "ticket", which ends when the ledger has the effect "print". The hotel is a saga that reserves a room, and
// waits for the signal "confirm".

// startTrip starts a trip, and lets it get as far as the given wait or step. It also returns the hotel's task, if any.
func (r *caseRun) startTrip(t client.Task, position string) (id, hotel uint64) {
	r.Helper()
	id = r.submit(t)
	r.awaitOpenWait(id, "approve")
	if position == "approve" {
		return id, 0
	}
	r.signal(id, "approve", true)
	hotel = r.awaitOpenWait(id, "hotel").GetTask()
	r.awaitOpenWait(hotel, "confirm")
	if position == "hotel" {
		return id, hotel
	}
	r.signal(hotel, "confirm", true)
	r.awaitTask(id, "the step ticket", func(*taskraftv1.Task) bool {
		return slices.ContainsFunc(r.readEffects(id), func(e ledgerEffect) bool { return e.name == "ticket" })
	})
	return id, hotel
}

func (r *caseRun) cancel(id uint64) {
	r.Helper()
	_, _, err := r.env.client.Cancel(r.ctx, id, "called off")
	must(r.T, err)
}

// runCLI runs a command of the CLI, and returns its output.
func (r *caseRun) runCLI(args ...string) string {
	r.Helper()
	cmd := exec.CommandContext(r.ctx, r.env.Binary(), append(args, "--masters", strings.Join(r.env.Addrs(), ","))...)
	if r.env.keyFile != "" {
		cmd.Args = append(cmd.Args, "--cluster-key-file", r.env.keyFile)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

func testCancelledSagaCompensates(r *caseRun) {
	id, _ := r.startTrip(r.newTask("trip", nil), "approve")
	r.cancel(id)
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(id, "charge", "refund")
}

func testChildCompensatesFirst(r *caseRun) {
	id, hotel := r.startTrip(r.newTask("trip", nil), "hotel")
	r.cancel(id)
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	r.awaitState(hotel, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(id, "charge", "refund")
	r.expectEffects(hotel, "reserve", "release")
	if refund, release := r.readEffects(id), r.readEffects(hotel); !r.Failed() && refund[len(refund)-1].fence < release[len(release)-1].fence {
		r.Errorf("the parent has compensated before its child: %v, %v", refund, release)
	}
}

func testSagaCancelledInItsLastStep(r *caseRun) {
	id, hotel := r.startTrip(r.newTask("trip", nil), "ticket")
	r.cancel(id)
	r.writeEffect(id, "print")
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	want := []string{"charge", "ticket", "print", "void", "check out", "refund"}
	if effects := r.readEffects(id); r.isUnderKills() && effects[slices.IndexFunc(effects, func(e ledgerEffect) bool { return e.name == "print" })+1].name == "ticket" {
		want = slices.Insert(want, 3, "ticket")
	}
	r.expectEffects(id, want...)
	r.expectEffects(hotel, "reserve")
}

// The worker dies between the effect of the step "ticket" and its record, so the step runs again under its key.
func testSagaCutOffInItsLastStep(r *caseRun) {
	id, _ := r.startTrip(r.newTask("trip", nil), "ticket")
	must(r.T, r.env.processes[r.queue].Kill())
	r.cancel(id)
	r.writeEffect(id, "print")
	must(r.T, r.env.startWorker(r.queue, repoRoot))
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(id, "charge", "ticket", "print", "ticket", "void", "check out", "refund")
}

// The worker must be idle, so that the deadline does not pass before the charge.
func testSagaCompensatesAtItsDeadline(r *caseRun) {
	t := r.newTask("trip", nil)
	t.Deadline = 5 * time.Second
	id, _ := r.startTrip(t, "approve")
	r.awaitState(id, taskraftv1.TaskState_DEAD)
	r.expectEffects(id, "charge", "refund")
}

// A kill runs no compensation, and a later cancellation does.
func testKilledSagaDoesNotCompensate(r *caseRun) {
	t := r.newTask("trip", nil)
	t.Labels = map[string]string{"trip": fmt.Sprint(r.queue, time.Now().UnixNano())}
	id, _ := r.startTrip(t, "approve")
	r.runCLI("task", "kill", "--label", "trip="+t.Labels["trip"], "--yes")
	r.awaitState(id, taskraftv1.TaskState_DEAD)
	r.expectEffects(id, "charge")
	if out := r.runCLI("task", "cancel", fmt.Sprint(id)); !r.isUnderKills() && !strings.Contains(out, "compensating") && !strings.Contains(out, "CANCELLED") {
		r.Errorf("task cancel has printed %q", out)
	}
	r.awaitState(id, taskraftv1.TaskState_CANCELLED)
	r.expectEffects(id, "charge", "refund")
}

// The handler "digest" collects events until none comes for a moment, runs a step, and returns them.
func testSuccessorsLoseNoEvent(r *caseRun) {
	start := r.newTask("digest", nil)
	start.UniqueKey = fmt.Sprint("digest", time.Now().UnixNano())
	var sent, got []int
	var tasks []uint64
	for n := range 30 {
		id, err := r.env.client.SendSignal(r.ctx, client.Signal{UniqueKey: start.UniqueKey, Name: "event", Value: n, Start: &start})
		must(r.T, err)
		sent, tasks = append(sent, n), append(tasks, id)
		<-time.After(time.Duration(n%5) * 15 * time.Millisecond)
	}
	for tasks = slices.Compact(tasks); len(tasks) > 0; {
		var events []int
		task := r.awaitState(tasks[0], taskraftv1.TaskState_SUCCEEDED)
		must(r.T, json.Unmarshal(task.GetResult(), &events))
		got, tasks = append(got, events...), tasks[1:]
		if next := task.GetSuccessor(); next != 0 && !slices.Contains(tasks, next) {
			tasks = slices.Insert(tasks, 0, next)
		}
	}
	if !slices.Equal(got, sent) {
		r.Errorf("the digests have the events %v, want %v", got, sent)
	}
}
