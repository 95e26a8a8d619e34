//go:build !linux

package tuning

// HideProcessMemory does nothing: other systems have no such setting.
func HideProcessMemory() error { return nil }
