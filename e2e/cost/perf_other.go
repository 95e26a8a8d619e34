//go:build !linux

package main

import "errors"

func countInstructions([]int) (stop func() (uint64, error)) {
	return func() (uint64, error) { return 0, errors.ErrUnsupported }
}
