package rpc

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestFilterSyntax(t *testing.T) {
	label := func(key, value string) []*fsmpb.Label { return []*fsmpb.Label{{Key: key, Value: value}} }
	for text, want := range map[string]*fsmpb.TaskFilter{
		"":                              {},
		"queue=mail kind=send":          {Queue: "mail", Kind: "send"},
		"queue='mail'":                  {Queue: "mail"},
		`kind="send it"`:                {Kind: "send it"},
		"kind='send it' AND queue=mail": {Kind: "send it", Queue: "mail"},
		"queue=mail and kind==send":     {Queue: "mail", Kind: "send"},
		"state=ready,running,":          {States: []uint32{uint32(fsm.Ready), uint32(fsm.Running)}},
		// an apostrophe, not a quote: released clients send it unquoted
		"label.city='s-Hertogenbosch":     {Labels: label("city", "'s-Hertogenbosch")},
		"label.x==1":                      {Labels: label("x", "1")},
		"label.x=":                        {Labels: label("x", "")},
		`label."a b"='c=d'`:               {Labels: label("a b", "c=d")},
		"since='2026-12-24 18:00 +01:00'": {Since: time.Date(2026, 12, 24, 17, 0, 0, 0, time.UTC).UnixNano()},
		"time<2026-12-24T18:00:00z":       {Until: time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC).UnixNano()},
		"kind=ANDROID":                    {Kind: "ANDROID"},
	} {
		var v violations
		got := v.parseFilter(text).TaskFilter
		if err := v.err(); err != nil {
			t.Errorf("%s: %v", text, err)
		} else if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", text, diff)
		}
	}
}

func TestFilterAcceptsDurationAsTime(t *testing.T) {
	var v violations
	before := time.Now().Add(-24 * time.Hour).UnixNano()
	got := v.parseFilter("since=1d").GetSince()
	if err := v.err(); err != nil || got < before || got > time.Now().Add(-24*time.Hour).UnixNano() {
		t.Errorf("since=1d is %d, %v", got, err)
	}
}

// A filter is rejected if a mistake in it could make it match nothing or everything.
func TestFilterRejectsLikelyMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"queue=":                     "want a value",
		"queue=''":                   "want a value",
		"kind= queue=mail":           "want a value",
		"AND":                        "want a term on each side",
		"AND queue=mail":             "want a term on each side",
		"queue=mail AND ":            "want a term on each side",
		"queue=mail AND AND kind=a":  "want a term on each side",
		"queue=Mail":                 "not a valid queue name",
		"queue=\"'mail'\"":           "not a valid queue name",
		`kind="send\r"`:              "not a valid kind",
		"worker='w 1'":               "not a valid worker id",
		"kind=“send”":                "want plain quotes",
		"state=reddy":                "did you mean READY?",
		"state=,":                    "want SCHEDULED, READY",
		"state!=DEAD":                "want state=, queue=",
		"queeu=mail":                 "did you mean queue=?",
		"time>=2026-12-21":           "both, as in 2026-12-21T00:00:00Z",
		"since=2026-12-24T18:00:00":  "without a zone",
		"since=1d time>=2026-12-21Z": "appears twice",
		"kind=\xf6":                  "want UTF-8",
		`kind="\xf6"`:                "want UTF-8",
	} {
		var v violations
		v.parseFilter(text)
		if err := v.err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
