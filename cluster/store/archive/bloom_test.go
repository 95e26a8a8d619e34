package archive

import (
	"math"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestOnlyCurrentFiltersRuleOutParents(t *testing.T) {
	keys := (&Query{Parents: []uint64{7}}).parentKeys()
	filter := bloomFilter(appendBloom(nil, []uint64{textKey(fieldQueue, "mail")}))
	if filter.mayContainParent(keys) {
		t.Error("a block without relatives is read")
	}
	if released := filter[:len(filter)-1]; !released.mayContainParent(keys) {
		t.Error("the block of an earlier release is skipped")
	}
}

func TestFilesAreSearchedByParent(t *testing.T) {
	withTestEnv(t, func(t *testing.T, w *testEnv) {
		a := w.open(w.config(t.TempDir()))
		w.setRetainCount("mail", 0)
		submit := func(after ...uint64) uint64 {
			spec := &fsmpb.TaskSpec{Queue: "mail", After: after}
			return w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}).IDs[0]
		}
		first, second := submit(), submit()
		ofFirst, ofBoth := submit(first), submit(first, second)
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{first}}}})
		w.setRetainCount("mail", 0)
		if err := a.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		for parent, want := range map[uint64][]uint64{first: {ofBoth, ofFirst}, second: {ofBoth}, ofFirst: nil} {
			q := Query{High: math.MaxUint64, Limit: 10, Parents: []uint64{parent}, Match: fsm.WasCancelledWithParent}
			if got, _ := findAll(t, a, q); !slices.Equal(got, want) {
				t.Errorf("parent %d: got %v, want %v", parent, got, want)
			}
		}
	})
}
