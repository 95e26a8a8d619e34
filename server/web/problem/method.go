package problem

import (
	"net/http"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/rpc/reason"
)

// WriteAllowedMethods responds to a request whose method the path does not support, and lists the
// supported methods in the Allow header. The status is 204 for OPTIONS, and 405 for any other
// method. A path that supports GET also supports HEAD.
func WriteAllowedMethods(w http.ResponseWriter, r *http.Request, supported ...string) {
	allow := slices.Clone(supported)
	if slices.Contains(allow, http.MethodGet) {
		allow = append(allow, http.MethodHead)
	}
	allow = append(allow, http.MethodOptions)
	slices.Sort(allow)
	w.Header().Set("Allow", strings.Join(slices.Compact(allow), ", "))
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	Write(w, Problem{
		Status: http.StatusMethodNotAllowed, Reason: reason.MethodNotAllowed,
		Detail: r.Method + " is not allowed for this path; allowed methods: " + w.Header().Get("Allow"),
	})
}

// ReadOnly returns a handler that passes GET and HEAD requests to h, and responds to other methods
// with [WriteAllowedMethods].
func ReadOnly(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			WriteAllowedMethods(w, r, http.MethodGet)
			return
		}
		h.ServeHTTP(w, r)
	})
}
