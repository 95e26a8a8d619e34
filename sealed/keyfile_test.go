package sealed_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/sealed"
)

func newKeys(t *testing.T) (string, *sealed.Keys) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "sealing.json")
	if err := sealed.NewKeys(file); err != nil {
		t.Fatal(err)
	}
	return file, mustReadKeys(t, file)
}

func mustReadKeys(t *testing.T, file string) *sealed.Keys {
	t.Helper()
	keys, err := sealed.ReadKeys(file)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// sealedRecord encrypts a task, and returns the record that the masters would store for it.
func sealedRecord(t *testing.T, keys *sealed.Keys, task client.Task) *taskraftv1.Task {
	t.Helper()
	task, err := keys.Seal(task)
	if err != nil {
		t.Fatal(err)
	}
	return &taskraftv1.Task{Spec: task.Spec()}
}

func TestKeyRotation(t *testing.T) {
	file, before := newKeys(t)
	old := sealedRecord(t, before, client.Task{Payload: []byte("old")})
	if err := os.Chmod(file, 0o640); err != nil {
		t.Fatal(err)
	}
	if err := sealed.AddKey(file); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || (runtime.GOOS != "windows" && info.Mode() != 0o640) {
		t.Errorf("the new file has mode %v, %v", info.Mode(), err)
	}
	after := mustReadKeys(t, file)
	fresh := sealedRecord(t, after, client.Task{Payload: []byte("old")})
	if string(fresh.GetSpec().GetPayload()) == string(old.GetSpec().GetPayload()) {
		t.Error("the new key does not seal")
	}
	// before was read when the file had one key, and reloads the file to find the second.
	for _, keys := range []*sealed.Keys{before, after} {
		for _, r := range []*taskraftv1.Task{old, fresh} {
			if open, err := keys.Open(r); err != nil || string(open.GetSpec().GetPayload()) != "old" {
				t.Errorf("got %v, %v", open, err)
			}
		}
	}
	_, others := newKeys(t)
	if _, err := others.Open(old); !errors.Is(err, sealed.ErrUnknownKey) {
		t.Errorf("with other keys: %v", err)
	}
}

func TestInvalidKeyFilesAreRejected(t *testing.T) {
	file, _ := newKeys(t)
	if err := sealed.NewKeys(file); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second NewKeys: %v", err)
	}
	if runtime.GOOS != "windows" {
		if err := os.Chmod(file, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := sealed.ReadKeys(file); err == nil || !strings.Contains(err.Error(), "chmod 600") {
			t.Errorf("a file for everybody: %v", err)
		}
	}
	for name, text := range map[string]string{
		"empty":       "",
		"no keyset":   `{"to": "ada"}`,
		"another use": `{"primaryKeyId":1,"key":[{"keyData":{"typeUrl":"type.googleapis.com/google.crypto.tink.AesGcmKey","value":"GhAAAQIDBAUGBwgJCgsMDQ4P","keyMaterialType":"SYMMETRIC"},"status":"ENABLED","keyId":1,"outputPrefixType":"TINK"}]}`,
	} {
		other := filepath.Join(t.TempDir(), "other.json")
		if err := os.WriteFile(other, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := sealed.ReadKeys(other); err == nil || !strings.Contains(err.Error(), other) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
