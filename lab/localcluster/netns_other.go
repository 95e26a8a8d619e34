//go:build !linux

package localcluster

import (
	"errors"
	"os"
)

// NewNetwork is for Linux only.
func NewNetwork() (*os.File, error) { return nil, errors.ErrUnsupported }

// RunInNetwork calls do; there are no network namespaces.
func RunInNetwork(_ *os.File, do func() error) error { return do() }
