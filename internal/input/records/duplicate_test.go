package records

import "testing"

func hasDuplicate(data []byte) bool {
	_, _, found := findDuplicateKey(data)
	return found
}

func TestFindDuplicateKey(t *testing.T) {
	for _, tt := range []struct {
		json, key string
		at        int64 // 0 if there is no duplicate
	}{
		{`"a"`, "", 0},
		{`{"a":"a","b":["a","a"]}`, "", 0},
		{`[{"a":1},{"a":2}]`, "", 0},
		{`{"a":{"a":{"b":1},"b":2},"b":3}`, "", 0},
		{`{"a":"}{\"a\":","b":"\\"}`, "", 0},
		{`{"a":1,"a":2}`, "a", 10},
		{`{"":1,"":2}`, "", 8},
		{`{"a":{"b":[{}]},"a"` + " \n:2}", "a", 19},
		{`[1,{"x":{"a":1,"\u0061":2}}]`, "a", 23},
		{`{"a\\":"}","a\\":2}`, `a\`, 16},
	} {
		if key, at, found := findDuplicateKey([]byte(tt.json)); key != tt.key || at != tt.at || found != (tt.at > 0) {
			t.Errorf("%s: key %q at %d, found %v; want %q at %d", tt.json, key, at, found, tt.key, tt.at)
		}
	}
}
