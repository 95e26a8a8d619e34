package post

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestErrorDetail(t *testing.T) {
	for _, tt := range []struct {
		status               int
		location, body, want string
	}{
		{500, "", "no such order\nmore", ": no such order"},
		{500, "", "<!DOCTYPE html>\n<html>", ""},
		{301, "/task/?key=s3cret", "", " (redirects are not followed: configure the final URL): http://app.example/task/"},
		{304, "", "", " (redirects are not followed: configure the final URL)"},
	} {
		resp := &http.Response{
			StatusCode: tt.status, Header: http.Header{"Location": {tt.location}},
			Request: httptest.NewRequest(http.MethodPost, "http://u:s3cret@app.example/task", nil),
		}
		if got := errorDetail(resp, worker.Result{Data: []byte(tt.body)}); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
