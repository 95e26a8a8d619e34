package worker

import "testing"

func TestUnorderedDigestIgnoresOrderButNotContent(t *testing.T) {
	digest := func(input string) uint64 { return unorderedDigest([]byte(input)) }
	if digest(`{"to":["ada","bob"],"n":1}`) != digest(`{"n":1,"to":["bob","ada"]}`) {
		t.Error("another order gives another digest")
	}
	if digest(`{"invoice":12}`) == digest(`{"invoice":21}`) {
		t.Error("two invoices have the same digest")
	}
}
