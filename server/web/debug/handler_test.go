package debug

import (
	"net/http/httptest"
	"runtime"
	"testing"
)

func TestHeapProfileCollectsOnRequest(t *testing.T) {
	const path = Prefix + "pprof/heap"
	for query, want := range map[string]uint32{"": 0, "?gc=0": 0, "?gc=1": 1} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		Handlers(Sources{})[path](httptest.NewRecorder(), httptest.NewRequest("GET", path+query, nil))
		runtime.ReadMemStats(&after)
		if got := after.NumForcedGC - before.NumForcedGC; got != want {
			t.Errorf("%q: %d collections, want %d", query, got, want)
		}
	}
}
