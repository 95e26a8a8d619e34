package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/sealed"
)

func TestSealedContentTypeMatchesSDK(t *testing.T) {
	if fsm.SealedType != sealed.ContentType {
		t.Errorf("the state machine knows %q, package sealed writes %q", fsm.SealedType, sealed.ContentType)
	}
}

func TestBadChanges(t *testing.T) {
	k := startKeyedMaster(t)
	id := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "q", ContentType: fsm.SealedType, Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Hour)}})
	for _, c := range [][3]string{
		{"UpdateTask", `{"id": %d}`, "changes"},
		{"UpdateTask", `{"id": %d, "changes": {"queue": ""}}`, "changes.queue"},
		{"UpdateTask", `{"id": %d, "changes": {"priority": 101}}`, "changes.priority"},
		{"UpdateTask", `{"id": %d, "changes": {"max_attempts": 0}}`, "changes.max_attempts"},
		{"UpdateTask", `{"id": %d, "changes": {"delay": "9000000000s"}}`, "changes.delay"},
		{"UpdateTask", `{"id": %d, "changes": {"keep_start": true}}`, "changes.keep_start"},
		{"UpdateTasks", `{"filter": "id>=%d state=RUNNING", "changes": {"priority": 1}}`, "filter"},
		{"RetryTasks", `{"filter": "id>=%d state=READY"}`, "filter"},
		{"RetryTask", `{"id": %d, "content_type": "text/plain"}`, "content_type"},
		{"RetryTask", `{"id": %d, "payload": "e30="}`, "content_type"},
	} {
		wantStatus(t, callJSON(t, k.conn, "TaskService."+c[0], fmt.Sprintf(c[1], id)), codes.InvalidArgument, reason.InvalidField, c[2])
	}
	_, err := k.UpdateTask(t.Context(), &taskraftv1.UpdateTaskRequest{Id: id, Changes: &taskraftv1.TaskChanges{Queue: new("other")}})
	wantStatus(t, err, codes.FailedPrecondition, reason.NotChangeable, "")
}

// Moving a task or giving it a new payload requires the role to submit such a task.
func TestChangesNeedTheRoleToSubmit(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.dialWithTokenCert(k.createToken("ops", "operate:mail", "submit:fast"))
	plain := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", Kind: "send"})
	command := submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", Cmd: "true"})
	for _, c := range [][2]string{
		{"UpdateTask", fmt.Sprintf(`{"id": %d, "changes": {"queue": "pay"}}`, plain)},
		{"UpdateTask", fmt.Sprintf(`{"id": %d, "changes": {"queue": "fast"}}`, command)},
		{"RetryTask", fmt.Sprintf(`{"id": %d, "payload": ""}`, plain)},
		{"RetryTask", fmt.Sprintf(`{"id": %d, "payload": "e30=", "changes": {"queue": "fast"}}`, command)},
		{"UpdateTasks", `{"filter": "queue=mail", "changes": {"queue": "fast"}}`},
		{"RetryTasks", `{"filter": "queue=mail kind=send", "changes": {"queue": "pay"}}`},
	} {
		if err := callJSON(t, m.conn, "TaskService."+c[0], c[1]); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s %s: %v, want it refused", c[0], c[1], err)
		}
	}
	begun, err := m.UpdateTasks(t.Context(), &taskraftv1.UpdateTasksRequest{Filter: "queue=mail kind=send", Changes: &taskraftv1.TaskChanges{Queue: new("fast")}})
	if err != nil {
		t.Fatal(err)
	}
	got, err := m.GetSweep(t.Context(), &taskraftv1.GetSweepRequest{Id: begun.GetSweep()})
	if s := got.GetSweep(); err != nil || s.GetAction() != "update" || s.GetChanged() != 1 || s.GetCancelled() != 0 {
		t.Errorf("its own bulk update: %v, %v", got, err)
	}
}

func TestRetryChecksTheCommand(t *testing.T) {
	k := startKeyedMaster(t)
	id := submitDead(t, k, &taskraftv1.TaskSpec{Queue: "q", Cmd: "true"})
	for _, bad := range []string{"echo hi", "", `{"argv": []}`, `{"argv": ["env"], "cwd": "/"}`, `{"argv": ["env"], "env": {"A=B": "/"}}`} {
		_, err := k.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id, Payload: append([]byte{}, bad...)})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "payload")
	}
	if _, err := k.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id, Payload: []byte(`{"argv": ["env"], "dir": "/on/the/worker"}`)}); err != nil {
		t.Error(err)
	}
}

func TestRetryNamesTheHolderOfItsKey(t *testing.T) {
	k := startKeyedMaster(t)
	id := submitDead(t, k, &taskraftv1.TaskSpec{Queue: "mail", UniqueKey: "k"})
	holder := fmt.Sprintf("task %d has", move(t, k.testMaster, submit(t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail", UniqueKey: "k"}), "pay"))
	for queue, named := range map[string]bool{"pay": true, "other": false} {
		_, err := k.dialWithTokenCert(k.createToken(queue, "operate:mail", "watch:"+queue)).RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: id})
		wantStatus(t, err, codes.AlreadyExists, reason.UniqueKeyTaken, "")
		if all := status.Convert(err).Proto().String(); strings.Contains(all, holder) != named || strings.Contains(all, "holder") != named {
			t.Errorf("a token that watches %s: %s", queue, all)
		}
	}
}

func TestRetryDeadCountsOnlyRetries(t *testing.T) {
	k := startKeyedMaster(t)
	version := &taskraftv1.TaskSpec{Queue: "replaced", UniqueKey: "v", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE}
	submitDead(t, k, version)
	submit(t, k.testMaster, version)
	for range 3 {
		submitDead(t, k, &taskraftv1.TaskSpec{Queue: "keyed", UniqueKey: "k"})
	}
	for range 257 { // more than forecastPageSize
		submitDead(t, k, &taskraftv1.TaskSpec{Queue: "many"})
	}
	for queue, want := range map[string]uint64{"replaced": 0, "keyed": 1, "many": 257} {
		for _, dry := range []bool{true, false} {
			got, err := k.RetryDead(t.Context(), &taskraftv1.RetryDeadRequest{Filter: &taskraftv1.DeadFilter{Queue: queue}, ValidateOnly: dry})
			if err != nil || got.GetCount() != want {
				t.Errorf("queue %s, dry run %t: got %v, %v, want %d", queue, dry, got, err, want)
			}
		}
	}
}

func submitDead(t *testing.T, k *keyedMaster, spec *taskraftv1.TaskSpec) uint64 {
	t.Helper()
	id := submit(t, k.testMaster, spec)
	if _, err := k.KillTask(t.Context(), &taskraftv1.KillTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	return id
}
