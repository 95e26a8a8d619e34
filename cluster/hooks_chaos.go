//go:build chaos

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/store/archive"
)

// buildHooks returns the hooks for chaos tests. They delay each write of the archive by the
// duration that the test has written to the file archive-<pid> (see readInjectedDuration).
func buildHooks() testHooks {
	delay := func() error {
		time.Sleep(readInjectedDuration("archive")) // simulates a slow disk
		return nil
	}
	return testHooks{tuneArchive: func(cfg *archive.Config) { cfg.BeforeWrite = delay }}
}

// readInjectedDuration returns the duration in the file <name>-<pid>, in the directory that the
// environment variable CHAOS_TAP names. It returns 0 if there is no such file, or while the file is
// being written.
func readInjectedDuration(name string) time.Duration {
	text, err := os.ReadFile(filepath.Join(os.Getenv("CHAOS_TAP"), fmt.Sprintf("%s-%d", name, os.Getpid())))
	if err != nil {
		return 0
	}
	d, err := time.ParseDuration(strings.TrimSpace(string(text)))
	if err != nil {
		return 0
	}
	return d
}
