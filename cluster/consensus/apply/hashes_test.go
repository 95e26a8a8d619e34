package apply

import (
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

func TestStateHashes(t *testing.T) {
	var h Hashes
	if h.Last() != (peers.StateHash{}) || h.At(1) != (peers.StateHash{}) {
		t.Error("an empty ring knows something")
	}
	for i := uint64(1); i <= maxRetainedHashes+10; i++ {
		h.add(peers.StateHash{Index: 2 * i, Hash: i})
	}
	for index, want := range map[uint64]peers.StateHash{
		2: {}, 20: {}, 22: {Index: 22, Hash: 11}, 23: {}, 2 * maxRetainedHashes: {Index: 2 * maxRetainedHashes, Hash: maxRetainedHashes},
		2*maxRetainedHashes + 20: {Index: 2*maxRetainedHashes + 20, Hash: maxRetainedHashes + 10}, 2*maxRetainedHashes + 22: {},
	} {
		if got := h.At(index); got != want {
			t.Errorf("at %d: %v, want %v", index, got, want)
		}
	}
	for index, want := range map[uint64]peers.StateHash{
		21: {}, 22: {Index: 22, Hash: 11}, 23: {Index: 22, Hash: 11}, 24: {Index: 24, Hash: 12}, 2*maxRetainedHashes + 25: {Index: 2*maxRetainedHashes + 20, Hash: maxRetainedHashes + 10},
	} {
		if got, oldest := h.LatestUpTo(index); got != want || (got.Index == 0) != (oldest == 22) {
			t.Errorf("until %d: %v (oldest %d), want %v", index, got, oldest, want)
		}
	}
	h.reset(peers.StateHash{Index: 7, Hash: 1})
	if h.Last() != (peers.StateHash{Index: 7, Hash: 1}) || h.At(22) != (peers.StateHash{}) {
		t.Errorf("after a restart: %v, %v", h.Last(), h.At(22))
	}
}
