package dashboard

import "testing"

func TestFormatNumber(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1\u202f000", -100: "-100", -100_000: "-100\u202f000"} {
		if got := formatNumber(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}
