package api

import (
	"context"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
)

// routeProbe is put into a request's context to find out whether the gateway has a route for the
// method and path, without calling it.
type routeProbe struct {
	matched bool
	verb    string // the verb of the matched route, as in {id}:verb
}

type routeProbeKey struct{}

// interceptRouteProbes is the gateway middleware that records the match for a routeProbe, instead
// of serving the request.
func interceptRouteProbes(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, parameters map[string]string) {
		if probe, ok := r.Context().Value(routeProbeKey{}).(*routeProbe); ok {
			pattern, _ := runtime.HTTPPattern(r.Context())
			probe.matched, probe.verb = true, pattern.Verb()
			return
		}
		next(w, r, parameters)
	}
}

// allowedMethods returns the HTTP methods that the request's path supports, for the Allow header.
func (h *Handler) allowedMethods(r *http.Request) []string {
	if r.URL.Path == openAPI2Path || r.URL.Path == openAPI3Path {
		return []string{http.MethodGet}
	}
	var out []string
	verb := ""
	for _, m := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		probe := &routeProbe{}
		probeReq := r.Clone(context.WithValue(r.Context(), routeProbeKey{}, probe))
		probeReq.Method = m
		h.mux.ServeHTTP(nil, probeReq) // a probe writes no response
		// This route has a suffix such as ":cancel". Discard the routes that have matched so far,
		// because they only mistook that suffix for a part of the id.
		if probe.matched && probe.verb != "" && verb == "" {
			out, verb = nil, probe.verb
		}
		if probe.matched && probe.verb == verb {
			out = append(out, m)
		}
	}
	return out
}
