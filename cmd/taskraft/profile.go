//go:build profile

package main

import (
	"cmp"
	"errors"
	"log"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"
)

// scripts/profile.sh builds the binary with the profile tag. Each process of that build records a
// CPU profile for 15 seconds under load, and writes it next to the binary. PROFILE_AFTER sets the
// delay before profiling starts.
func init() {
	const duration = 15 * time.Second
	warmup, err := time.ParseDuration(cmp.Or(os.Getenv("PROFILE_AFTER"), "8s"))
	if err != nil {
		log.Fatalf("PROFILE_AFTER: %v", err)
	}
	time.AfterFunc(warmup, func() {
		if err := writeCPUProfile(duration); err != nil {
			log.Fatalf("profile: %v", err)
		}
	})
}

func writeCPUProfile(duration time.Duration) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(self), "*.pprof")
	if err != nil {
		return err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return errors.Join(err, f.Close())
	}
	<-time.After(duration)
	pprof.StopCPUProfile()
	return f.Close()
}
