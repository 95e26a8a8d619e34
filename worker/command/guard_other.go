//go:build !linux

package command

import "time"

// guard is a placeholder for the Linux helper process that kills leftover commands when the worker
// exits. Other Unix systems have no such helper, because it has to find processes by their
// environment. Windows needs none: see job_windows.go.
type guard struct{}

func startGuard(string) (*guard, error) { return nil, nil }

func (*guard) send(...int) bool    { return true }
func (*guard) stopTime() time.Time { return time.Time{} }
func (*guard) close()              {}
