package fsm

import "testing"

// Different capabilities must have different keys, because the leader treats those with the same
// key as equal.
func TestCapabilitiesKeysAreDistinct(t *testing.T) {
	lists := [][]string{nil, {""}, {"a"}, {"", "a"}, {"a", "b"}, {"a b"}, {`a" "b`}, {"a\x00b"}, {"a\x01"}}
	refusals := [][]Class{nil, {{}}, {{Kind: "a"}}, {{Kind: "a", Program: "b"}}, {{Kind: "a"}, {Kind: "b"}}}
	seen := make(map[string]Session)
	for _, kinds := range lists {
		for _, programs := range lists {
			for _, refused := range refusals {
				for _, steps := range []bool{false, true} {
					s := Session{Kinds: kinds, Programs: programs, Refused: refused, Steps: steps}
					key := newCapabilities(&sessionRecord{Session: s}).Key()
					if other, ok := seen[key]; ok {
						t.Fatalf("one key, %q, for\n%+v and\n%+v", key, s, other)
					}
					seen[key] = s
				}
			}
		}
	}
}
