package api

import (
	"context"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
)

// routeProbe asks the gateway whether a path has a method, without a call.
type routeProbe struct {
	matched bool
	verb    string // of the path that it has, as in {id}:verb
}

type routeProbeKey struct{}

// interceptRouteProbes is the gateway's middleware for questions.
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

// allowedMethods returns those that a path has, for the header Allow.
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
		h.mux.ServeHTTP(nil, probeReq)                       // nothing is written for a question
		if probe.matched && probe.verb != "" && verb == "" { // the others took the verb for a part of the id
			out, verb = nil, probe.verb
		}
		if probe.matched && probe.verb == verb {
			out = append(out, m)
		}
	}
	return out
}
