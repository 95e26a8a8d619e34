package debug

import (
	"bytes"
	"net/http"
	"runtime"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

// Prefix is the prefix of all paths that this package serves.
const Prefix = "/debug/"

// The default and the maximum duration of a CPU profile.
const (
	defaultProfileSeconds = 5
	maxProfileSeconds     = 300
)

// Sources holds the data that the master's process provides. If a field is nil, its path is not
// served.
type Sources struct {
	Settings []byte        // JSON, without secrets
	Log      func() []byte // JSON lines, oldest first
}

// Handlers returns the handlers, keyed by path.
func Handlers(s Sources) map[string]http.HandlerFunc {
	all := map[string]http.HandlerFunc{
		Prefix + "pprof/profile":   serveCPUProfile,
		Prefix + "pprof/heap":      profileHandler("heap"),
		Prefix + "pprof/goroutine": profileHandler("goroutine"),
	}
	if s.Settings != nil {
		all[Prefix+"settings"] = func(w http.ResponseWriter, _ *http.Request) { writeResponse(w, "application/json", s.Settings) }
	}
	if s.Log != nil {
		all[Prefix+"log"] = func(w http.ResponseWriter, _ *http.Request) { writeResponse(w, "application/jsonl", s.Log()) }
	}
	return all
}

func writeResponse(w http.ResponseWriter, contentType string, data []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(data) // fails only if the client has disconnected
}

// profileHandler serves one of the runtime's profiles, as text if the query has debug=1. Unlike
// net/http/pprof, it offers no format that reveals function arguments or the command line.
func profileHandler(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		debugLevel, contentType := 0, "application/octet-stream"
		if r.URL.Query().Get("debug") == "1" {
			debugLevel, contentType = 1, "text/plain; charset=utf-8"
		}
		if gc, _ := strconv.Atoi(r.URL.Query().Get("gc")); gc > 0 && name == "heap" {
			runtime.GC() // the heap profile reflects the last collection
		}
		var out bytes.Buffer
		_ = pprof.Lookup(name).WriteTo(&out, debugLevel) // writing to a buffer cannot fail
		writeResponse(w, contentType, out.Bytes())
	}
}

func serveCPUProfile(w http.ResponseWriter, r *http.Request) {
	seconds := defaultProfileSeconds
	if text := r.URL.Query().Get("seconds"); text != "" {
		var err error
		if seconds, err = strconv.Atoi(text); err != nil || seconds < 1 || seconds > maxProfileSeconds {
			problem.Write(w, problem.Problem{
				Status: http.StatusBadRequest, Reason: reason.InvalidField,
				Detail: "seconds: got " + problem.Quote(text) + ", want 1 to " + strconv.Itoa(maxProfileSeconds),
			})
			return
		}
	}
	var out bytes.Buffer
	if pprof.StartCPUProfile(&out) != nil {
		problem.Write(w, problem.Problem{
			Status: http.StatusTooManyRequests, Reason: reason.Overloaded, RetryAfter: defaultProfileSeconds * time.Second,
			Detail: "another CPU profile of this master is in progress",
		})
		return
	}
	select {
	case <-time.After(time.Duration(seconds) * time.Second):
	case <-r.Context().Done():
	}
	pprof.StopCPUProfile()
	writeResponse(w, "application/octet-stream", out.Bytes())
}
