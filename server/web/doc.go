// Package web is a master's HTTP server, which listens on its own port. It serves these
// subpackages:
//
//	api         the JSON API, which exposes taskraft.v1 through the routes in routes.yaml
//	gateway     the generated code for those routes
//	health      /livez and /readyz
//	metrics     /metrics
//	debug       /debug/
//	dashboard   the web UI
//
// This package applies the rules that they all share. It authenticates requests, checks their hosts
// and origins, limits the number of connections and the time to send headers, and recovers from
// panics, so that a panic fails one request and not the master.
package web
