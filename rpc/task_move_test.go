package rpc_test

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestHistoryIsNotTrustedInAnotherQueue(t *testing.T) {
	k := startKeyedMaster(t)
	ctx := t.Context()
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	team := k.dialWithTokenCert(k.createToken("team", "submit:orders,drafts", "operate:drafts", "work:drafts"))
	ok(k.UpdateQueue(ctx, &v1.UpdateQueueRequest{Name: "orders", Settings: &v1.QueueSettings{RequireSignalRole: new(true)}}))
	draft := &v1.TaskSpec{Queue: "drafts", Kind: "order"}
	move := &v1.TaskChanges{Queue: new("orders")}
	forged := submit(t, team, draft)
	a := pullTask(t, team, "forger", 1, "drafts")
	ok(team.RecordSteps(ctx, &v1.RecordStepsRequest{WorkerId: "forger", BootId: "forger-boot", Steps: []*v1.StepDone{{Task: forged, Fence: a.GetFence(), Name: "paid"}}}))
	ok(team.ReportTasks(ctx, &v1.ReportTasksRequest{WorkerId: "forger", BootId: "forger-boot", Goodbye: true}))
	approved := submit(t, team, draft)
	ok(team.SignalTask(ctx, &v1.SignalTaskRequest{Id: approved, Name: "approve"}))
	for id, want := range map[uint64]string{forged: reason.NoRight, approved: reason.SignalDenied} {
		filter := fmt.Sprintf("queue=drafts kind=order id>=%d id<=%[1]d", id)
		_, updated := team.UpdateTask(ctx, &v1.UpdateTaskRequest{Id: id, Changes: move})
		_, allUpdated := team.UpdateTasks(ctx, &v1.UpdateTasksRequest{Filter: filter, Changes: move})
		ok(team.KillTask(ctx, &v1.KillTaskRequest{Id: id}))
		_, retried := team.RetryTask(ctx, &v1.RetryTaskRequest{Id: id, Changes: move})
		_, allRetried := team.RetryTasks(ctx, &v1.RetryTasksRequest{Filter: filter, Changes: move})
		for i, err := range []error{updated, retried, allUpdated, allRetried} {
			if skips := i >= 2; (skips && err != nil) || (!skips && errorReason(err) != want) {
				t.Errorf("move %d of task %d: got %v, want %s", i, id, err, want)
			}
		}
	}
	if moved := listIDs(t, k.testMaster, "queue=orders"); moved != nil {
		t.Error(invariant.Violation("S38", "tasks %v were moved", moved))
	}
	ok(team.UpdateTask(ctx, &v1.UpdateTaskRequest{Id: submit(t, team, draft), Changes: move}))
	ok(k.RetryTask(ctx, &v1.RetryTaskRequest{Id: forged, Changes: move}))
}

func TestRetriedArchivedTaskKeepsItsOwner(t *testing.T) {
	k := startKeyedMaster(t)
	archiveDead(t, k.testMaster, "imports", true)
	operator := k.dialWithTokenCert(k.createToken("operator", "operate:imports"))
	id := submitKilled(t, k.testMaster, &v1.TaskSpec{Queue: "imports", OnSuccess: []*v1.TaskSpec{{Queue: "payroll"}}})
	if _, err := operator.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	a := pullTask(t, k.testMaster, "importer", 1, "imports")
	complete(t, k.testMaster, "importer", a.GetTask(), a.GetFence(), "")
	_, err := operator.GetTask(t.Context(), &v1.GetTaskRequest{Id: listIDs(t, k.testMaster, "queue=payroll")[0]})
	if errorReason(err) != reason.NoRight {
		t.Error(invariant.Violation("S38", "got %v, want the callback closed to the operator", err))
	}
}

func TestRetryOfOutdatedArchivedVersionIsRejected(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "shop", true)
	version := &v1.TaskSpec{Queue: "shop", UniqueKey: "prices"}
	older, newer := submitKilled(t, m, version), submitKilled(t, m, version)
	for _, c := range []struct {
		id     uint64
		atOnce bool
		want   string
	}{{older, false, reason.Outdated}, {newer, false, ""}, {newer, false, ""}, {older, false, reason.Outdated}, {older, true, ""}} {
		got, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: c.id, AtOnce: c.atOnce})
		if err == nil {
			_, err = m.CancelTask(t.Context(), &v1.CancelTaskRequest{Id: got.GetTask().GetId()})
		}
		if errorReason(err) != c.want {
			t.Error(invariant.Violation("S28", "%+v: %v", c, err))
		}
	}
}
