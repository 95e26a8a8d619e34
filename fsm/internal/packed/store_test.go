package packed

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strconv"
	"testing"
	"weak"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// testItem is the item type of the stores in these tests.
type testItem struct {
	title  string
	body   []byte
	class  Class
	long   bool
	pinned bool // the item must not be packed
}

type testFormat struct{}

func (testFormat) MemorySize(n *testItem) int {
	if n.pinned {
		return 0
	}
	return 64 + len(n.title) + len(n.body)
}

func (testFormat) IsLong(n *testItem) bool         { return n.long }
func (testFormat) Class(n *testItem) Class         { return n.class }
func (testFormat) Payload(n *testItem) []byte      { return n.body }
func (testFormat) ApplyMark(n *testItem)           { n.title = "marked" }
func (testFormat) IsSimple(*testItem) bool         { return true }
func (testFormat) Outline(*testItem) any           { return nil }
func (f testFormat) NewEncoder() Encoder[testItem] { return f }
func (f testFormat) NewDecoder() Decoder[testItem] { return f }

func (testFormat) AppendHead(w *HeadWriter, n *testItem) {
	w.String(n.title)
	w.Uvarint(uint64(n.class))
	w.Uvarint(base.Bit(n.long))
}

func (testFormat) Decode(_ uint64, head, payload []byte, _ int) *testItem {
	r := NewHeadReader(head)
	return &testItem{title: r.String(""), class: Class(r.Uvarint()), long: r.Uvarint() == 1, body: payload}
}

func newTestStore(config *Config) *itemStore[testItem] {
	s := New[testItem](testFormat{}, 1)
	s.Configure(config)
	s.PackLong(true)
	return s.(*itemStore[testItem])
}

func keepInMemory(b []byte) io.ReaderAt { return bytes.NewReader(bytes.Clone(b)) }

// reloadFromSnapshot writes a local snapshot of s, and loads it into a new store.
func reloadFromSnapshot(t *testing.T, s *itemStore[testItem]) *itemStore[testItem] {
	var extents []io.ReaderAt
	local := Local{Keep: keepInMemory, Name: func(extent io.ReaderAt) ([]byte, error) {
		extents = append(extents, extent)
		return nil, nil
	}}
	openLast := func([]byte) (io.ReaderAt, error) { return extents[len(extents)-1], nil }
	loaded := newTestStore(nil)
	loader := NewLoader(loaded, LoadOptions{Beside: func(other, own func()) { other(); own() }})
	err := s.WriteLocal(local, SnapshotSink[testItem]{
		Block: func(r *fsmpb.BlockRecord) bool { return loaded.LoadBlock(r, openLast) == nil },
		Locations: func(run []byte) bool {
			return loader.LoadRun(run, new(uint64), func(*testItem) error { return nil }) == nil
		},
		Record: func(n *testItem) bool {
			loaded.Set(binary.BigEndian.Uint64(n.body), n)
			return true
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// TestStoreMatchesMap compares a store, its copies and its reloaded local snapshots with maps, over
// random changes.
func TestStoreMatchesMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(2, 3))
	s, want := newTestStore(nil), map[uint64]*testItem{}
	copies := map[Store[testItem]]map[uint64]*testItem{s: want}
	for i := range 10_000 {
		id := 1 + rnd.Uint64N(3*idsPerPage)
		class := Class(rnd.IntN(int(NumClasses)))
		switch {
		case i%1000 == 999:
			copies[s.Copy()] = maps.Clone(want)
			copies[reloadFromSnapshot(t, s)] = maps.Clone(want)
		case i%20 == 19:
			s.Configure([]*Config{nil, {Keep: keepInMemory}}[rnd.IntN(2)])
			s.SetExclusive(rnd.IntN(2) == 0)
			checkQueueTotals(t, s)
			kind := packQueueID(rnd.IntN(int(numPackQueues)))
			s.packDownTo(kind, rnd.Int64N(s.packing.packQueues[kind].reclaimableBytes()+1))
			s.PackAndCompact()
		case want[id] == nil || rnd.IntN(3) > 0:
			want[id] = &testItem{title: strconv.Itoa(i), body: binary.BigEndian.AppendUint64(nil, id), class: class, long: i%7 == 0, pinned: i%50 == 0}
			s.Set(id, want[id])
		case rnd.IntN(2) == 0:
			delete(want, id)
			s.Delete(id)
		default:
			if _, isPacked := s.Outline(id); isPacked {
				s.Mark(id)
				want[id] = new(*want[id])
				want[id].title = "marked"
			}
		}
	}
	for s, want := range copies {
		if got := maps.Collect(s.Scan); !reflect.DeepEqual(got, want) || s.Len() != len(want) {
			t.Errorf("a store has %d items, counted as %d, that differ from the %d wanted ones", len(got), s.Len(), len(want))
		}
	}
}

// TestEveryBitFlipIsDetected checks that reading an item fails if any one of its bits is flipped on
// disk.
func TestEveryBitFlipIsDetected(t *testing.T) {
	var disk []byte
	s := newTestStore(&Config{Keep: func(b []byte) io.ReaderAt {
		disk = bytes.Clone(b)
		return bytes.NewReader(disk)
	}})
	s.Set(1, &testItem{title: "title", body: []byte("body")})
	s.PackAll(Waiting)
	for bit := range 8 * s.blocks[0].size {
		disk[bit/8] ^= 1 << (bit % 8)
		if _, _, err := new(blockReader).readItem(s.blocks[0], 1, 0, WithPayload); err == nil {
			t.Errorf("bit %d has changed unnoticed", bit)
		}
		disk[bit/8] ^= 1 << (bit % 8)
	}
}

// TestReplacedItemsAreCollected checks that replaced items are garbage collected, even if a copy
// was taken and dropped before the store grew.
func TestReplacedItemsAreCollected(t *testing.T) {
	const old, more = 100_000, 50_000
	store := newTestStore(nil)
	replaced := make([]weak.Pointer[testItem], 0, old)
	for id := range uint64(old) {
		item := &testItem{pinned: true}
		replaced = append(replaced, weak.Make(item))
		store.Set(id, item)
	}
	store.Copy()
	next := &testItem{pinned: true}
	for id := range uint64(more) {
		store.Set(old+id, next)
	}
	for id := range uint64(old) {
		store.Set(id, next)
	}
	runtime.GC()
	kept := 0
	for _, p := range replaced {
		if p.Value() != nil {
			kept++
		}
	}
	if kept > 0 {
		t.Errorf("%d of %d items that were replaced are still in memory", kept, old)
	}
	runtime.KeepAlive(store)
}
