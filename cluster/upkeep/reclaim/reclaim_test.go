package reclaim

import "testing"

func TestShouldCompactAfterShrinking(t *testing.T) {
	for name, test := range map[string]struct {
		sizes []int64 // in MiB, at each check
		low   bool
		want  bool
	}{
		"a purge":                        {[]int64{1000, 10, 10}, false, true},
		"a drain that is under way":      {[]int64{1000, 500, 100}, false, false},
		"the same on a low disk":         {[]int64{1000, 990}, true, true},
		"a small part of a large table":  {[]int64{1000, 800, 800}, false, false},
		"all of a small table":           {[]int64{50, 0, 0}, false, false},
		"a low disk, and nothing to get": {[]int64{1000, 1000}, true, false},
	} {
		s, got := sizeTracker{}, false
		for _, size := range test.sizes {
			got = s.shouldCompact(size<<20, test.low)
		}
		if got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
