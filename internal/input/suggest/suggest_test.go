package suggest

import (
	"slices"
	"testing"
)

func TestClosest(t *testing.T) {
	known := []string{"data-dir", "peers", "raft-addr", "grpc-addr", "name"}
	for given, want := range map[string]string{
		"dta-dir": "data-dir", "datadir": "data-dir", "peer": "peers", "nmae": "name", "grpc-adr": "grpc-addr",
		"zzz": "", "": "", "something-else": "",
	} {
		if got := Closest(given, slices.Values(known)); got != want {
			t.Errorf("Word(%q) = %q, want %q", given, got, want)
		}
	}
}
