// Package supervisor keeps the masters and workers of `taskraft dev` and `taskraft cluster start` running. It
// restarts them by the same rule as the systemd units.
package supervisor
