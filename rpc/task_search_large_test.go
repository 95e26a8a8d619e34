package rpc_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestEscapesOfALargeValueAreNotText(t *testing.T) {
	m := startKeyedMaster(t).testMaster
	value := slices.Concat([]byte(`"`), bytes.Repeat([]byte(`one\nancy `), fsm.BlobChunk/4), []byte(`"`))
	id := submit(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: mustUpload(t, m, &v1.Upload{}, value)})
	for filter, want := range map[string][]uint64{"text=ancy": {id}, "text=nancy": nil} {
		if got := listIDs(t, m, filter); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", filter, got, want)
		}
	}
}

func TestTextFiltersSearchLargeValues(t *testing.T) {
	m := startKeyedMaster(t).testMaster
	archiveDead(t, m, "q", true)
	const address = `ada@ex\u0061mple.org`
	acrossChunks := slices.Concat(largeDocument[:fsm.BlobChunk-5], []byte(address), largeDocument)
	with := mustUpload(t, m, &v1.Upload{}, acrossChunks)
	without := mustUpload(t, m, &v1.Upload{}, largeDocument)
	var want []uint64
	for range 3 {
		small := submit(t, m, &v1.TaskSpec{Queue: "q", Payload: []byte(address)})
		large := submit(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: with})
		want = append([]uint64{large, small}, want...)
		submit(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: without})
		submit(t, m, &v1.TaskSpec{Queue: "q", PayloadBlob: with, ContentType: fsm.SealedType})
	}
	const filter = "text=ADA@example.org"
	if got := listIDs(t, m, filter); !slices.Equal(got, want) {
		t.Errorf("in the table: got %v, want %v", got, want)
	}
	for _, id := range listIDs(t, m, "") {
		if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id}); err != nil {
			t.Fatal(err)
		}
	}
	if got := listIDs(t, m, filter+" archived=true"); !slices.Equal(got, want) {
		t.Errorf("in the archive: got %v, want %v", got, want)
	}
}
