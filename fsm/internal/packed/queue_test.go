package packed

import (
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// checkQueueTotals checks that the counters of the pack queues match the store's records.
func checkQueueTotals(t *testing.T, s *itemStore[testItem]) {
	t.Helper()
	var want [numPackQueues]packQueue
	s.forEachEntry(0, func(_ uint64, item *testItem, _ location) bool {
		if item != nil && !item.pinned {
			kind, size := s.choosePackQueue(item)
			want[kind].itemCount++
			want[kind].itemMemoryBytes += size
		}
		return true
	})
	for kind, got := range s.packing.packQueues {
		if got.itemCount != want[kind].itemCount || got.itemMemoryBytes != want[kind].itemMemoryBytes {
			t.Fatalf("queue %d counts %d records of %d bytes, want %d of %d", kind, got.itemCount, got.itemMemoryBytes, want[kind].itemCount, want[kind].itemMemoryBytes)
		}
	}
}

func isPacked(s *itemStore[testItem], id uint64) bool {
	_, packed := s.Outline(id)
	return packed
}

func TestGrownRecordsArePacked(t *testing.T) {
	const notes, size = 100, 1 << 20
	text := strings.Repeat("x", size)
	for _, long := range []bool{false, true} {
		s := newTestStore(&Config{Keep: keepInMemory})
		for id := range uint64(notes) {
			s.Set(id, &testItem{long: long})
		}
		for id := range uint64(notes) {
			s.Set(id, &testItem{title: text, long: long})
			s.PackAndCompact()
		}
		if left := notes - s.Stats().Items; left*size > minManyPartItemBudgetBytes {
			t.Errorf("long %t: %d records of 1 MiB are left", long, left)
		}
	}
}

func TestLongRecordIsPackedWhenIdle(t *testing.T) {
	s := newTestStore(&Config{Keep: keepInMemory})
	now := int64(0)
	advanceOneSecond := func() {
		now += base.Second
		s.SetFinished(now, 0)
		s.PackAndCompact()
	}
	for i := range uint64(20) {
		s.Set(1, &testItem{long: true})
		s.Set(2+i, &testItem{body: make([]byte, base.MaxPayload)})
		advanceOneSecond()
		if isPacked(s, 1) {
			t.Fatalf("a record that changes every second is packed after %d s", i)
		}
	}
	s.PackLong(false)
	for range 20 {
		advanceOneSecond()
	}
	s.PackAll(Waiting)
	if isPacked(s, 1) {
		t.Fatal("a long record is packed although that is not allowed")
	}
	s.PackLong(true)
	for range 10 {
		advanceOneSecond()
	}
	if !isPacked(s, 1) {
		t.Error("an idle long record is not packed")
	}
}

func TestLargeItemIsDecodedOnce(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		s := newTestStore(&Config{Keep: keepInMemory, CacheLock: new(sync.Mutex)})
		s.SetExclusive(exclusive)
		store := func(letter string) {
			s.Set(1, &testItem{title: strings.Repeat(letter, minCachedHeadBytes), body: []byte("body")})
			s.PackAll(Waiting)
		}
		store("a")
		head := s.Head(1)
		if s.Head(1) != head {
			t.Error("a second Head has decoded the item again")
		}
		whole, _ := s.Get(1)
		if again, _ := s.Get(1); again != whole || string(whole.body) != "body" {
			t.Errorf("Get has decoded the item again, or returns the payload %q", whole.body)
		}
		store("b")
		if s.Head(1).title[0] != 'b' {
			t.Error("the cache returns a replaced item")
		}
		s.Mark(1)
		if s.Head(1).title != "marked" {
			t.Error("the cache hides a mark")
		}
	}
}
