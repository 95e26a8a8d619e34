package rpc_test

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestArchivedValuesAreDownloadedLikeLiveOnes(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.testMaster
	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch:q"))
	reader := k.dialWithTokenCert(k.createToken("reader", "read:q"))
	archiveDead(t, m, "q", true)
	archiveDead(t, m, "private", false)
	large := bytes.Repeat(largeDocument, 4)
	ref := mustUpload(t, m, &v1.Upload{}, large)
	last := submit(t, m, &v1.TaskSpec{Queue: "q", Attachments: []string{ref}})
	first := submitKilled(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: ref})
	private := submitKilled(t, m, &v1.TaskSpec{Queue: "private", PayloadBlob: ref})
	check := func(where string) {
		for _, id := range []uint64{first, last} {
			if got, err := download(t, reader, id, 0, ref); !bytes.Equal(got, large) {
				t.Errorf("task %d has %d bytes in the %s: %v", id, len(got), where, err)
			}
			if _, err := download(t, watcher, id, 0, ref); errorReason(err) != reason.NoRight {
				t.Errorf("a watcher of task %d in the %s: %v", id, where, err)
			}
		}
		_, err := download(t, m, private, 0, ref)
		wantStatus(t, err, codes.NotFound, reason.BlobGone, "")
	}
	check("table")
	if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: last}); err != nil {
		t.Fatal(err)
	}
	if n := len(listIDs(t, m, "archived=true")); n != 3 {
		t.Fatalf("%d tasks are archived", n)
	}
	check("archive")

	if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: first}); err != nil {
		t.Fatal(err)
	}
	_, err := download(t, m, first, 0, ref)
	wantStatus(t, err, codes.NotFound, reason.Forgotten, "")
	if got, err := download(t, m, last, 0, ref); !bytes.Equal(got, large) {
		t.Errorf("the other task has %d bytes: %v", len(got), err)
	}
}

func TestRetryOverBlobLimitIsRejectedBeforeUpload(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "q", true)
	id := submitKilled(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: mustUpload(t, m, &v1.Upload{Queue: "q"}, largeDocument)})
	limit := &fsmpb.SetRetention{BlobBytes: new(uint64(len(largeDocument) - 1))}
	if _, _, err := m.node.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: limit}}); err != nil {
		t.Fatal(err)
	}
	_, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id})
	if errorReason(err) != reason.BlobsFull || !strings.Contains(err.Error(), "the retry needs") {
		t.Errorf("got %v", err)
	}
}
