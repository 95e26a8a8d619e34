//go:build !linux

package tuning

// HideProcessMemory does nothing, because only Linux has this setting.
func HideProcessMemory() error { return nil }
