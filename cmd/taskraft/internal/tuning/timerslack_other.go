//go:build !linux

package tuning

// RelaxTimers does nothing, because only Linux has this setting.
func RelaxTimers() {}
