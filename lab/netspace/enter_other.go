//go:build !linux

package netspace

import "errors"

// Enter is supported only on Linux.
func Enter() (status int, ran bool, reason error) { return 0, false, errors.ErrUnsupported }
