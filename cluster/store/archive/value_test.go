package archive

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

const valueBytes = 2*fsm.ValuePartBytes + 1000

// ownedValue is a large value and the IDs of the tasks that own it.
type ownedValue struct {
	data []byte
	ids  []uint64
}

// submitSharedValue submits n tasks with the same large, incompressible payload.
func (w *testEnv) submitSharedValue(queue string, n int) ownedValue {
	data := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(w.index), byte(w.index >> 8)}).Read(data)
	ref := blobref.Of(data)
	upload := w.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: valueBytes, Queue: queue}}}).IDs[0]
	for at := 0; at < len(data); at += fsm.BlobChunk {
		chunk := &fsmpb.WriteBlob{Upload: upload, Offset: uint32(at), Data: data[at:min(at+fsm.BlobChunk, len(data))], Blob: ref}
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: chunk}})
	}
	submit := new(fsmpb.Submit)
	for range n {
		submit.Tasks = append(submit.Tasks, &fsmpb.TaskSpec{Queue: queue, PayloadBlob: ref})
	}
	return ownedValue{data, w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: submit}}).IDs}
}

// cancel cancels tasks, each in a separate entry.
func (w *testEnv) cancel(ids ...uint64) {
	for _, id := range ids {
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
	}
}

func (w *testEnv) archiveValue(queue string, n int) ownedValue {
	w.setRetainCount(queue, 0)
	v := w.submitSharedValue(queue, n)
	w.cancel(v.ids...)
	return v
}

// readers returns the IDs of the tasks for which an archive returns the value.
func (v ownedValue) readers(t *testing.T, a *Archive) (ids []uint64) {
	t.Helper()
	ref := blobref.Of(v.data)
	for _, id := range v.ids {
		got, err := a.ReadValue(t.Context(), id, ref, len(v.data))
		if err != nil || (got != nil && !bytes.Equal(got, v.data)) {
			t.Fatalf("task %d has %d other bytes: %v", id, len(got), err)
		}
		if got != nil {
			ids = append(ids, id)
		}
	}
	return ids
}

func (v ownedValue) wantReaders(t *testing.T, a *Archive, want ...uint64) {
	t.Helper()
	if got := v.readers(t, a); !slices.Equal(got, want) {
		t.Fatalf("the tasks %v have the value, want %v", got, want)
	}
}

func (v ownedValue) wantOnDisk(t *testing.T, dir string, want ...uint64) {
	t.Helper()
	synctest.Wait()
	a, err := OpenReadOnly(dir)
	if err != nil {
		t.Fatal(err)
	}
	v.wantReaders(t, a, want...)
}

func TestValueIsStoredOnceAndRemovedWithLastOwner(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		dir := t.TempDir()
		a := w.open(w.config(dir))
		w.setRetainCount("q", 0)
		v := w.submitSharedValue("q", 1000)
		w.cancel(v.ids[:500]...)
		w.erase(v.ids[0]) // while the value is still in the state machine
		var snapshot bytes.Buffer
		_, err := w.m.Snapshot().WriteTo(&snapshot)
		if err == nil {
			w.m, err = fsm.Restore(&snapshot)
		}
		if err != nil {
			t.Fatal(err)
		}
		w.cancel(v.ids[500:]...)
		mustFlush(t, a)
		if size := a.Stats().Bytes; size > 2*valueBytes || w.m.BlobUsage().Used != 0 {
			t.Errorf("the archive has %d bytes, and the table %d", size, w.m.BlobUsage().Used)
		}
		some := ownedValue{v.data, []uint64{v.ids[0], v.ids[1], v.ids[999]}}
		some.wantOnDisk(t, dir, v.ids[1], v.ids[999])

		w.erase(v.ids[:999]...)
		some.wantReaders(t, a, v.ids[999])
		time.Sleep(time.Hour)
		some.wantOnDisk(t, dir, v.ids[999])

		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "q", Archived: true}}})
		some.wantReaders(t, a)
		time.Sleep(time.Hour)
		if size := a.Stats().Bytes; size > valueBytes/100 {
			t.Errorf("%d bytes are left", size)
		}
	})
}

func TestValuesAreReadOnlyByTheWriter(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		var reads atomic.Int64
		w.m.Spill(&fsm.Spill{Eager: true, Keep: func(b []byte) io.ReaderAt { return countingReader{bytes.Clone(b), &reads} }})
		cfg, slow := w.config(t.TempDir()), make(chan struct{})
		cfg.BeforeWrite = func() error { <-slow; return nil }
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 5, 30)
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := a.Flush(soon); err == nil { // the writer hangs from now on
			t.Error("a writer that hangs has flushed")
		}
		v := w.archiveValue("q", 2)
		if n := reads.Load(); n > fsm.BlobChunk {
			t.Errorf("applying the entries has read %d bytes", n)
		}
		v.wantReaders(t, a, v.ids...)
		close(slow)
		mustFlush(t, a)
		v.wantOnDisk(t, cfg.Dir, v.ids...)
	})
}

type countingReader struct {
	data  []byte
	bytes *atomic.Int64
}

func (c countingReader) ReadAt(b []byte, at int64) (int, error) {
	c.bytes.Add(int64(len(b)))
	return bytes.NewReader(c.data).ReadAt(b, at)
}

func TestValuesAreFetchedRepairedAndRestored(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		first := w.open(w.config(t.TempDir()))
		v := w.archiveValue("q", 3)
		cfg := w.config(t.TempDir())
		cfg.Peers = staticPeers(first)
		second := w.open(cfg)
		time.Sleep(time.Minute)
		v.wantOnDisk(t, cfg.Dir, v.ids...)

		paths, _ := filepath.Glob(filepath.Join(cfg.Dir, "values-*"))
		editFile(t, paths[0], func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		v.wantReaders(t, second, v.ids...) // through its peer
		time.Sleep(time.Minute)
		v.wantOnDisk(t, cfg.Dir, v.ids...)

		state := w.m.Archive()
		state.Origin, state.Inherited = "old", state.Counts
		restored := Open(w.config(t.TempDir()))
		defer restored.Close()
		restored.ResetState(state, time.Now().UnixNano())
		have, _ := first.Streams()
		all := have["values"][0]
		err := restored.Import(t.Context(), "values", all, func() ([]byte, error) {
			blocks, _, err := first.Export(t.Context(), "values", all, 8<<20)
			return blocks, err
		})
		if err != nil {
			t.Fatal(err)
		}
		v.wantReaders(t, restored, v.ids...)
	})
}

func TestValuesAreEvictedFirstAndExpire(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		cfg := w.config(t.TempDir())
		cfg.Bytes = 3 * valueBytes
		a := w.open(cfg)
		w.setRetainCount("q", 0)
		w.runTasks("q", 10, 30)
		var all []ownedValue
		for range 5 {
			all = append(all, w.archiveValue("q", 1))
			time.Sleep(2 * time.Hour)
		}
		wantTaskCount(t, a, 15)
		all[0].wantReaders(t, a)
		all[4].wantReaders(t, a, all[4].ids...)
		if s := a.Stats().ShortUntil; s[fsm.SeriesValues].IsZero() || !s[fsm.SeriesFailed].IsZero() || !s[fsm.SeriesSucceeded].IsZero() {
			t.Errorf("it is short until %v", s)
		}
		w.setArchiveRetention(fsm.Hour)
		all[4].wantReaders(t, a)
		time.Sleep(time.Minute)
		if s := a.Stats(); s.Bytes != 0 || !s.ShortUntil[fsm.SeriesValues].IsZero() {
			t.Errorf("after the expiry: %+v", s)
		}
	})
}
