package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestPreferredWait(t *testing.T) {
	for _, tt := range []struct {
		headers []string
		want    time.Duration
	}{
		{nil, 0},
		{[]string{"wait=1, wait=5"}, time.Second},
		{[]string{"respond-async", "wait=2", "wait=3"}, 2 * time.Second},
		{[]string{`Wait="4"`}, 4 * time.Second},
		{[]string{"WAIT = 5 ; foo; bar=\"a,b\" , x"}, 5 * time.Second},
		{[]string{`note="a, wait=9", wait=6`}, 6 * time.Second},
		{[]string{`note="a\", wait=9", wait="\7"`}, 7 * time.Second},
		{[]string{"foo; wait=9"}, 0},
		{[]string{"wait=x, wait=5"}, 0},
		{[]string{"wait"}, 0},
		{[]string{"wait=-1"}, 0},
		{[]string{"wait=99999999999"}, time.Minute},
	} {
		if got := preferredWait(tt.headers); got != tt.want {
			t.Errorf("%q: got %v, want %v", tt.headers, got, tt.want)
		}
	}
}

func TestNegotiateMediaType(t *testing.T) {
	for header, want := range map[string]string{
		"": "", "*/*": "", "application/xml": "", "text/html, text/event-stream;q=0": "",
		"text/event-stream, */*":                                mimeSSE,
		"application/json, text/event-stream":                   mimeJSON,
		"application/json;q=0.5, Text/Event-Stream; q=0.9, */*": mimeSSE,
		"application/x-ndjson":                                  mimeNDJSON,
	} {
		if got := negotiateMediaType([]string{header}); got != want {
			t.Errorf("%q: got %q, want %q", header, got, want)
		}
	}
}

func TestFollowCursorRoundTrip(t *testing.T) {
	want := followCursor{generation: 1, attempts: 2, state: taskraftv1.TaskState_RUNNING, fence: 17, offset: 4096, progressTime: 1700000000000000000, finished: true}
	if got, err := parseFollowCursor(want.String()); got != want || err != nil {
		t.Errorf("%s is read as %+v, %v", want, got, err)
	}
	for _, id := range []string{"", "1", "5.0", "1.2.3.4.5.6.7", "1.2.3.4.5.6 ", "+1.2.3.4.5.6", "1.2.3.4.5.6.end.end"} {
		if _, err := parseFollowCursor(id); err == nil {
			t.Errorf("%q is taken for a place", id)
		}
	}
}

// An idle stream gets keep-alive comments between messages, and never inside a message.
func TestKeepAliveCommentsOnlyBetweenMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := httptest.NewRecorder()
		w.Header().Set("Content-Type", mimeSSE)
		e := newSSEWriter(w, followCursor{})
		time.Sleep(time.Minute)
		io.WriteString(e, "data: 1")
		time.Sleep(time.Minute)
		io.WriteString(e, "\n\n")
		if err := http.NewResponseController(e).Flush(); err != nil {
			t.Error(err)
		}
		time.Sleep(2*maxSSESilence + time.Second)
		e.close()
		got := w.Body.String()
		if text, ok := strings.CutPrefix(got, "data: 1\n\n"); !ok || strings.ReplaceAll(text, ": still here\n\n", "") != "" || text == "" {
			t.Errorf("got %q", got)
		}
	})
}
