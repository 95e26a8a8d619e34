// Package stuck describes the stuck slots of a worker, for the CLI, the dashboard and health checks.
// A slot is stuck while its handler keeps running after a timeout or a cancellation.
package stuck
