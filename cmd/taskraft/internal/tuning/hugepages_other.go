//go:build !linux

package tuning

import "weak"

const supportsHugePages = false

// reserveHugePages does nothing on systems other than Linux.
func reserveHugePages() (none weak.Pointer[byte]) { return none }
