package rpc_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func blobAwareContext(t *testing.T) context.Context {
	return metadata.AppendToOutgoingContext(t.Context(), blobref.Header, "1")
}

func upload(t *testing.T, m *testMaster, u *taskraftv1.Upload, data []byte) (string, error) {
	s, err := taskraftv1.NewBlobServiceClient(m.conn).UploadBlob(t.Context())
	if err != nil {
		return "", err
	}
	u.Size = cmp.Or(u.Size, uint32(len(data)))
	_ = s.Send(&taskraftv1.UploadBlobRequest{Upload: u}) // CloseAndRecv returns the error
	for part := range slices.Chunk(data, 100_000) {
		_ = s.Send(&taskraftv1.UploadBlobRequest{Data: part})
	}
	resp, err := s.CloseAndRecv()
	return resp.GetBlob(), err
}

func mustUpload(t *testing.T, m *testMaster, u *taskraftv1.Upload, data []byte) string {
	t.Helper()
	ref, err := upload(t, m, u, data)
	if err != nil || ref != blobref.Of(data) {
		t.Fatalf("upload: %q, %v", ref, err)
	}
	return ref
}

func download(t *testing.T, m *testMaster, id, input uint64, blob string) (data []byte, err error) {
	s, err := taskraftv1.NewBlobServiceClient(m.conn).DownloadBlob(t.Context(), &taskraftv1.DownloadBlobRequest{Id: id, Input: input, Blob: blob})
	for err == nil {
		var part *taskraftv1.DownloadBlobResponse
		if part, err = s.Recv(); errors.Is(err, io.EOF) {
			return data, nil
		}
		data = append(data, part.GetData()...)
	}
	return nil, err
}

var largeDocument = bytes.Repeat([]byte("a document. "), 30_000)

// finishWithDocument runs the next task of a queue, and gives it a large result.
func finishWithDocument(t *testing.T, m *testMaster, queue string) {
	t.Helper()
	a := pullTask(t, m, queue, 1, queue)
	done := &taskraftv1.Completion{Task: a.Task, Fence: a.Fence, ResultBlob: mustUpload(t, m, &taskraftv1.Upload{Task: a.Task, Fence: a.Fence}, largeDocument)}
	if resp, err := m.CompleteTask(t.Context(), &taskraftv1.CompleteTaskRequest{WorkerId: queue, BootId: queue + "-boot", Completion: done}); resp.GetOutcome() != taskraftv1.Outcome_ACCEPTED {
		t.Fatalf("complete: %v, %v", resp, err)
	}
}

func TestInvalidUploadUsesNoSpace(t *testing.T) {
	m, size := startMaster(t), uint32(len(largeDocument))
	for u, field := range map[*taskraftv1.Upload]string{
		{Size: size + 1}: "data", {Size: size - 1}: "data", {Size: blobref.MaxSize + 1}: "size", {Size: blobref.MaxSealedSize + 1, Sealed: true}: "size",
		{Sha256: strings.Repeat("0", 64)}: "sha256", {Sha256: "0"}: "sha256", {Task: 1}: "fence", {Queue: "a b"}: "queue",
	} {
		_, err := upload(t, m, u, largeDocument)
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
	}
	submit(t, m, &taskraftv1.TaskSpec{})
	if used := m.node.Status().Blobs.Used; used != 0 {
		t.Errorf("%d bytes are used", used)
	}
}

func TestInvalidBlobReferencesAreRejected(t *testing.T) {
	m := startMaster(t)
	ref := mustUpload(t, m, &taskraftv1.Upload{}, largeDocument)
	for spec, field := range map[*taskraftv1.TaskSpec]string{
		{PayloadBlob: strings.ToUpper(ref)}:                            "payload_blob",
		{PayloadBlob: ref, Payload: []byte("x")}:                       "payload_blob",
		{PayloadBlob: ref, Broadcast: &taskraftv1.BroadcastSpec{}}:     "payload_blob",
		{OnDead: []*taskraftv1.TaskSpec{{Attachments: []string{ref}}}}: "on_dead[0].attachments",
		{Attachments: []string{""}}:                                    "attachments",
	} {
		_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: spec})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, field)
	}
	if _, err := rpc.CheckSchedule("s", &taskraftv1.ScheduleSpec{Cron: "@daily", Task: &taskraftv1.TaskSpec{PayloadBlob: ref}}); err == nil || !strings.Contains(err.Error(), "in a schedule") {
		t.Errorf("a schedule with a blob: %v", err)
	}
}

func TestBlobDigestGrantsNoAccess(t *testing.T) {
	k := startKeyedMaster(t)
	owner := k.dialWithTokenCert(k.createToken("owner", "submit:mail"))
	other := k.dialWithTokenCert(k.createToken("other", "submit:mail", "watch:mail", "work:own", "submit:own"))
	secret := submit(t, owner, &taskraftv1.TaskSpec{Queue: "mail"})
	finishWithDocument(t, k.testMaster, "mail")
	ref := blobref.Of(largeDocument)
	digest, size, _ := blobref.Parse(ref)

	_, err := other.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "own", PayloadBlob: ref}})
	wantStatus(t, err, codes.FailedPrecondition, reason.NoBlob, "")
	_, err = upload(t, other, &taskraftv1.Upload{Queue: "own", Sha256: digest}, make([]byte, size))
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "sha256")
	dependent := submit(t, other, &taskraftv1.TaskSpec{Queue: "own", After: []uint64{secret}})
	for _, ids := range [][2]uint64{{secret, 0}, {dependent, 0}, {dependent, secret}} {
		if _, err := download(t, other, ids[0], ids[1], ref); err == nil {
			t.Errorf("another token has read the result through %v", ids)
		}
	}
	if resp, err := other.GetTask(blobAwareContext(t), &taskraftv1.GetTaskRequest{Id: secret}); err != nil || resp.GetTask().GetResultBlob() != "" || !resp.GetTask().GetResultRestricted() {
		t.Errorf("a watcher gets %v, %v", resp, err)
	}
	next := submit(t, owner, &taskraftv1.TaskSpec{Queue: "mail", After: []uint64{secret}})
	if got, err := download(t, k.dialWithTokenCert(k.createToken("worker", "work:mail")), next, secret, "result"); !bytes.Equal(got, largeDocument) {
		t.Errorf("a worker gets %d bytes of its input: %v", len(got), err)
	}
}

func TestOlderClientsGetErrorsForBlobs(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	next := submit(t, m, &taskraftv1.TaskSpec{After: []uint64{id}})
	finishWithDocument(t, m, "q")
	for _, method := range []string{"GetTask", "WaitTask", "FollowTask"} {
		wantStatus(t, callJSON(t, m.conn, "TaskService."+method, `{"id": 1}`), codes.FailedPrecondition, reason.LargeValue, "")
	}
	wantStatus(t, callJSON(t, m.conn, "TaskService.ListTasks", `{"full": true}`), codes.FailedPrecondition, reason.LargeValue, "")
	if err := callJSON(t, m.conn, "TaskService.ListTasks", `{}`); err != nil {
		t.Error(err)
	}
	if resp, err := m.ListInputs(t.Context(), &taskraftv1.ListInputsRequest{Id: next}); err != nil || resp.Inputs[0].Unavailable == "" {
		t.Errorf("inputs: %v, %v", resp, err)
	}
	watch, err := m.WatchTasks(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, _ = watch.Recv()
	_ = watch.Send(&taskraftv1.WatchTasksRequest{Ids: []uint64{id}})
	if resp, err := watch.Recv(); len(resp.GetForgotten()) != 1 || len(resp.GetEnded()) > 0 {
		t.Errorf("watch: %v, %v", resp, err)
	}
}

func TestLargeResultSurvivesRetentionButNotDeletion(t *testing.T) {
	m := startMaster(t)
	if err := callJSON(t, m.conn, "QueueService.UpdateQueue", `{"name": "q", "settings": {"retain_count": 0, "archive": "ARCHIVING_NONE"}}`); err != nil {
		t.Fatal(err)
	}
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	finishWithDocument(t, m, "q")
	wantStatus(t, callJSON(t, m.conn, "TaskService.GetTask", `{"id": 1}`), codes.NotFound, reason.Forgotten, "")
	if got, err := download(t, m, id, 0, "result"); !bytes.Equal(got, largeDocument) {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
	// returns FORGOTTEN, but still erases the task
	_, _ = m.DeleteTask(t.Context(), &taskraftv1.DeleteTaskRequest{Id: id})
	_, err := download(t, m, id, 0, "result")
	wantStatus(t, err, codes.NotFound, reason.Forgotten, "")
}
