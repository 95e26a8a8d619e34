package faultbucket

import (
	"math/rand/v2"
	"net/http"
)

// Faults holds the probabilities of a bucket's faults, each from 0 to 1.
type Faults struct {
	Throttle float64 // a request is rejected with 503 SlowDown
	Break    float64 // the connection closes in the middle of a download
}

// Counts holds the number of faults that a bucket has injected.
type Counts struct{ Throttled, Broken int }

// Set replaces the faults, and returns the counts since the previous call.
func (b *Bucket) Set(f Faults) Counts {
	b.mu.Lock()
	defer b.mu.Unlock()
	injected := b.injected
	b.faults = f
	b.injected = Counts{}
	return injected
}

func (b *Bucket) drawThrottle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if rand.Float64() >= b.faults.Throttle {
		return false
	}
	b.injected.Throttled++
	return true
}

func (b *Bucket) drawBreak() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if rand.Float64() >= b.faults.Break {
		return false
	}
	b.injected.Broken++
	return true
}

// breakingWriter may close the connection in the middle of the first write of a response's body.
// It sends at least one byte, so a client that resumes always makes progress.
type breakingWriter struct {
	http.ResponseWriter
	bucket  *Bucket
	started bool
}

func (w *breakingWriter) Write(p []byte) (int, error) {
	if w.started || len(p) < 2 || !w.bucket.drawBreak() {
		w.started = true
		return w.ResponseWriter.Write(p)
	}
	_, _ = w.ResponseWriter.Write(p[:len(p)/2])
	_ = http.NewResponseController(w.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}
