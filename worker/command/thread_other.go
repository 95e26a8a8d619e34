//go:build !linux

package command

// onFirstThread matters only where threads are confined.
func onFirstThread() bool { return false }
