package retryafter

import (
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	const unreadable = -1
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"120":                           2 * time.Minute,
		" 1.5 ":                         1500 * time.Millisecond,
		"0":                             0,
		"-5":                            time.Second,
		"-99999999999999":               time.Second,
		"99999999999999":                364 * 24 * time.Hour,
		"Tue, 01 Jan 2030 12:00:30 GMT": 30 * time.Second,
		"Tue, 01 Jan 2030 11:00:00 GMT": time.Second,
		"Fri, 31 Dec 9999 23:59:59 GMT": 364 * 24 * time.Hour,
		"1893499230":                    30 * time.Second,
		"1893499100":                    time.Second,
		"1000000000":                    364 * 24 * time.Hour,
		"":                              unreadable,
		"soon":                          unreadable,
		"NaN":                           unreadable,
		"inf":                           unreadable,
	} {
		got, ok := Parse(value, now)
		if !ok {
			got = unreadable
		}
		if got != want {
			t.Errorf("%q is %s, want %s", value, got, want)
		}
	}
}
