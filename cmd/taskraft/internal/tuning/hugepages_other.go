//go:build !linux

package tuning

import "weak"

const supportsHugePages = false

// reserveHugePages is for Linux.
func reserveHugePages() (none weak.Pointer[byte]) { return none }
