//go:build !linux

package localcluster

import (
	"errors"
	"os"
)

// NewNetwork is supported only on Linux.
func NewNetwork() (*os.File, error) { return nil, errors.ErrUnsupported }

// RunInNetwork just calls do, because this platform has no network namespaces.
func RunInNetwork(_ *os.File, do func() error) error { return do() }
