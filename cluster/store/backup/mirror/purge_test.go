package mirror

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (b *uploadEnv) fullBackup() chain.File {
	<-time.After(time.Second)
	f, err := b.cfg.Write(b.Context(), chain.File{Cluster: "c", Timeline: "t", Kind: chain.Full, Time: time.Now()}, nil)
	if err != nil {
		b.Fatal(err)
	}
	return f
}

func (b *uploadEnv) expire(f chain.File) {
	<-time.After(time.Hour)
	if err := b.cfg.Remove(b.Context(), f); err != nil {
		b.Fatal(err)
	}
	for range 3 {
		b.passAfter(time.Minute)
	}
}

func (b *uploadEnv) erase(e *fsmpb.Erasure) {
	e.At = time.Now().UnixNano()
	b.erasures = append(b.erasures[max(len(b.erasures)+1-fsm.KeepErasures, 0):], e)
	b.erased++
}

// eraseOthers deletes n tasks that the source does not have.
func (b *uploadEnv) eraseOthers(n int) {
	for range n {
		b.erase(&fsmpb.Erasure{Task: 1000 + b.erased})
	}
}

// storedTasks returns the tasks in all uploaded files of the source, with "-" for a deleted task.
func (b *uploadEnv) storedTasks() string {
	files, err := b.cfg.List(b.Context(), Dir("c"))
	var all bytes.Buffer
	for _, f := range files {
		if f.Timeline == "tape" && err == nil {
			err = b.cfg.Read(b.Context(), f, &all)
		}
	}
	if err != nil {
		b.Fatal(err)
	}
	return string(bytes.ReplaceAll(all.Bytes(), []byte{0}, []byte("-")))
}

func TestDeletedTasksArePurgedWhenEarlierRestorePointsExpire(t *testing.T) {
	for name, between := range map[string]func(*uploadEnv){"one leader": func(*uploadEnv) {}, "new leaders": (*uploadEnv).newLeader} {
		synctest.Test(t, func(t *testing.T) {
			b := newUploadEnv(t, 90*time.Second)
			copy(b.data[:], "abcd")
			b.have = segment.Between(0, 3)
			b.passAfter(time.Second)
			want := func(when, tasks string) {
				t.Helper()
				if got := b.storedTasks(); got != tasks {
					t.Errorf("%s: %s, the store has %q, want %q", name, when, got, tasks)
				}
				between(b)
			}

			first := b.fullBackup()
			b.erase(&fsmpb.Erasure{Task: 'c'})
			b.erase(&fsmpb.Erasure{Task: 'd', Counts: []uint64{4, 0}})
			second := b.fullBackup()
			b.erase(&fsmpb.Erasure{Queue: "q", LastTask: 'b'})
			b.fullBackup()
			b.passAfter(24 * time.Hour)
			b.passAfter(time.Minute)
			want("while the first backup stays", "abcd")
			b.expire(first)
			want("without the first backup", "ab-d")
			b.expire(second)
			want("without the second backup", "---d")

			uploaded := b.uploader.counters.Bytes.Load()
			b.passAfter(time.Hour)
			b.passAfter(time.Hour)
			if more := b.uploader.counters.Bytes.Load() - uploaded; more > 0 {
				t.Errorf("%s: another %d bytes were uploaded", name, more)
			}
		})
	}
}
