package post

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestInvalidURLIsNotQuoted(t *testing.T) {
	for _, text := range []string{"http://user:s3cret/x@host", "http://user:%s3cret@host", "ftp://user:s3cret@host"} {
		if _, err := ParseURL(text); err == nil || strings.Contains(err.Error(), "s3") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// Frameworks quote the requested URL in the response for an unknown route.
func TestFailureDoesNotEchoTheQuery(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, fmt.Sprintf("no route %s, or in HTML %s", r.RequestURI, strings.ReplaceAll(r.RequestURI, "&", "&amp;")), http.StatusGone)
	}))
	defer server.Close()
	handle, err := Handler(Config{URL: server.URL + "/task?a=s3cret&key=s3cret"})
	if err != nil {
		t.Fatal(err)
	}
	result, err := handle(t.Context(), &worker.Task{ID: 1})
	if text := fmt.Sprint(err, string(result.Data)); !strings.Contains(text, "no route /task") || strings.Contains(text, "s3cret") {
		t.Error(text)
	}
}
