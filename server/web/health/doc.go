// Package health serves a master's liveness check (/livez) and its readiness check (/readyz), which
// tells whether the master should receive requests. Each readiness condition reports a reason when
// it fails.
package health
