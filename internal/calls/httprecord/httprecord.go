// Package httprecord calls an HTTP handler in-process and records its response. The dashboard and
// the Faktory port call the JSON API this way, because the API forwards requests to the leader.
package httprecord

import (
	"bytes"
	"net/http"
)

// Response is a recorded response.
type Response struct {
	Status int // 0 if the handler wrote nothing
	Header http.Header
	Body   bytes.Buffer
}

// Call serves a request with h and returns the response.
func Call(h http.Handler, r *http.Request) *Response {
	response := &Response{Header: make(http.Header)}
	h.ServeHTTP(recorder{response}, r)
	return response
}

type recorder struct{ response *Response }

// Header implements http.ResponseWriter.
func (w recorder) Header() http.Header { return w.response.Header }

// WriteHeader implements http.ResponseWriter.
func (w recorder) WriteHeader(status int) {
	if w.response.Status == 0 {
		w.response.Status = status
	}
}

// Write implements http.ResponseWriter.
func (w recorder) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.response.Body.Write(b)
}

// Flush implements http.Flusher, which streaming routes require.
func (recorder) Flush() {}
