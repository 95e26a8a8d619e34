package sealed

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// replaceDirSync makes sync stand in for the fsync of a directory until the test finishes.
func replaceDirSync(t *testing.T, sync func(dir string) error) {
	t.Helper()
	original := syncDir
	syncDir = sync
	t.Cleanup(func() { syncDir = original })
}

// The directory of a key file is synced after the new key has become visible in it.
func TestNewKeyIsDurable(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "sealing.json")
	durableKeys := 0
	replaceDirSync(t, func(synced string) error {
		if synced != dir {
			t.Errorf("synced %s, want %s", synced, dir)
		}
		keys, _, err := readKeyset(file)
		if err != nil {
			return err
		}
		durableKeys = keys.Len()
		return nil
	})
	for i, write := range []func(string) error{NewKeys, AddKey} {
		if err := write(file); err != nil || durableKeys != i+1 {
			t.Errorf("got %d durable keys, %v, want %d", durableKeys, err, i+1)
		}
	}
}

// A failed sync is an error, and never costs a key that already existed.
func TestFailedDirectorySync(t *testing.T) {
	var syncErr error
	replaceDirSync(t, func(string) error { return syncErr })
	file := filepath.Join(t.TempDir(), "sealing.json")
	syncErr = syscall.EIO
	if err := NewKeys(file); !errors.Is(err, syscall.EIO) {
		t.Errorf("NewKeys with an I/O error: %v", err)
	}
	syncErr = nil
	if err := NewKeys(file); err != nil {
		t.Fatalf("NewKeys after the failure: %v", err)
	}
	syncErr = syscall.EIO
	if err := AddKey(file); !errors.Is(err, syscall.EIO) {
		t.Errorf("AddKey with an I/O error: %v", err)
	}
	if _, err := ReadKeys(file); err != nil {
		t.Error(err)
	}
}
