package record

import (
	"math"
	"testing"
)

// TestPoolNamesAreDistinct checks that different labels and resource requests never share a pool.
func TestPoolNamesAreDistinct(t *testing.T) {
	seen := make(map[string]int)
	for i, tc := range []struct {
		require []Label
		needs   []Amount
	}{
		{nil, nil},
		{[]Label{{Key: "a", Value: "1"}}, nil},
		{nil, []Amount{{Name: "a", N: 1}}},
		{nil, []Amount{{Name: "a", N: 2}}},
		{nil, []Amount{{Name: "a", N: 1}, {Name: "b", N: 1}}},
		{[]Label{{Key: "b", Value: "1"}}, []Amount{{Name: "a", N: 1}}},
		{[]Label{{Key: "", Value: ""}}, nil},
		{[]Label{{Key: "", Value: ""}}, []Amount{{Name: "a", N: 1}}},
		{nil, []Amount{{Name: "a", N: math.MaxUint64}}},
	} {
		name := poolName(tc.require, tc.needs)
		if other, ok := seen[name]; ok {
			t.Errorf("cases %d and %d share pool %q", other, i, name)
		}
		seen[name] = i
	}
}
