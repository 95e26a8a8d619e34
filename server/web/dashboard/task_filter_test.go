package dashboard

import (
	"net/url"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseTaskFilter(t *testing.T) {
	for _, tt := range []struct{ address, filter, back string }{
		{"", "", ""},
		{"state=dead", `state="DEAD"`, "state=DEAD"},
		{"state=READY&state=RUNNING,READY&state=", `state="READY,RUNNING"`, "state=READY%2CRUNNING"},
		{"queue=+mail+&kind=send+it&worker=w1", `queue="mail" kind="send it" worker="w1"`, "kind=send+it&queue=mail&worker=w1"},
		{"label=tenant=7&label=a+b=c=d", `label."tenant"="7" label."a b"="c=d"`, "label=tenant%3D7&label=a+b%3Dc%3Dd"},
		{`label="a=b"=c`, `label."a=b"="c"`, "label=%22a%3Db%22%3Dc"},
		{"since=1h&until=15m&first=5&last=9", `since="1h" until="15m" id>="5" id<="9"`, "first=5&last=9&since=1h&until=15m"},
		{"batch=3&error=9a3f01c2d4e5b687&waits_for=approve", `batch="3" error="9a3f01c2d4e5b687" waits_for="approve"`, "batch=3&error=9a3f01c2d4e5b687&waits_for=approve"},
		{"queue=%22+id%3E%3D1", `queue="\" id>=1"`, "queue=%22+id%3E%3D1"}, // a value cannot inject another term
	} {
		q, err := url.ParseQuery(tt.address)
		if err != nil {
			t.Fatal(err)
		}
		f := parseTaskFilter(q)
		if got := f.String(); got != tt.filter {
			t.Errorf("%s: got the filter %s, want %s", tt.address, got, tt.filter)
		}
		if got := f.query().Encode(); got != tt.back {
			t.Errorf("%s: got the address %s, want %s", tt.address, got, tt.back)
		}
	}
}

func TestParseFilterTerms(t *testing.T) {
	for text, want := range map[string]string{
		"state=DEAD label.tenant=7":                  "ui/tasks?label=tenant%3D7&state=DEAD",
		`state=READY,RUNNING AND kind="send it"`:     "ui/tasks?kind=send+it&state=READY%2CRUNNING",
		`label."a=b"='c d' time>=2026-01-31 id<=7`:   "ui/tasks?label=%22a%3Db%22%3Dc+d&last=7&since=2026-01-31",
		"time<1h id>=3":                              "ui/tasks?first=3&until=1h",
		"tenant=7":                                   "", // a label, not a filter
		"state":                                      "",
		"state=DEAD and more":                        "",
		"exit status 1: queue=mail is not reachable": "",
	} {
		got := ""
		if q := parseFilterTerms(text); q != nil {
			got = pageURL("ui/tasks", q)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestParseAuthor(t *testing.T) {
	for principal, want := range map[string]eventAuthor{
		"client:d77b9c04":          {Rest: "d77b9c04"},
		"client:127.0.0.1:4711":    {Rest: "127.0.0.1:4711"},
		"client:ci/d77b9c04":       {Token: "ci", Rest: "d77b9c04"},
		"worker:eu-1":              {Worker: "eu-1"},
		"worker:eu-1.example/mail": {Worker: "eu-1.example", Token: "mail"},
		"master:n1":                {Master: "n1"},
	} {
		if diff := cmp.Diff(want, parseAuthor(principal)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", principal, diff)
		}
	}
}

func TestLayOutBarShowsSmallSegments(t *testing.T) {
	parts := layOutBar([]barSegment{{State: "succeeded", Count: 999_999}, {State: "dead", Count: 1}, {State: "ready"}})
	if parts[1].Width == 0 || parts[1].Left != parts[0].Width || parts[2].Width != 0 {
		t.Errorf("one of a million is not seen: %+v", parts)
	}
	if got := layOutBar([]barSegment{{State: "ready"}}); got[0].Width != 0 {
		t.Errorf("of nothing: %+v", got)
	}
}

func TestAuthorMatcher(t *testing.T) {
	for _, tt := range []struct {
		by, who string
		want    bool
	}{
		{"token ci", "client:ci/7f3a", true},
		{"token ci", "worker:eu-1/ci", true},
		{"token ci", "client:ci-2/7f3a", false},
		{"token ci", "worker:ci/other", false},
		{"ci", "client:ci-2/7f3a", true},
		{"eu-1", "worker:eu-1/ci", true},
		{"n2", "master:n1", false},
	} {
		if got := authorMatcher(tt.by)(tt.who); got != tt.want {
			t.Errorf("by %s: %s is taken: %v", tt.by, tt.who, got)
		}
	}
}
