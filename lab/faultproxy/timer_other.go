//go:build !linux

package faultproxy

import "time"

type timer struct{}

func newTimer() (*timer, error) { return new(timer), nil }

func (*timer) wait(d time.Duration) error {
	<-time.After(d)
	return nil
}

func (*timer) close() {}
