package sealed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"github.com/tink-crypto/tink-go/v2/daead"
	"github.com/tink-crypto/tink-go/v2/daead/aessiv"
	"github.com/tink-crypto/tink-go/v2/daead/subtle"
	"github.com/tink-crypto/tink-go/v2/insecurecleartextkeyset"
	"github.com/tink-crypto/tink-go/v2/insecuresecretdataaccess"
	"github.com/tink-crypto/tink-go/v2/keyset"

	"github.com/taskraft/taskraft/internal/dirsync"
	"github.com/taskraft/taskraft/internal/input/textfile"
)

// ReadKeys reads a key file. A world-readable file is rejected.
func ReadKeys(file string) (*Keys, error) {
	ring, err := readKeyring(file)
	if err != nil {
		return nil, err
	}
	k := &Keys{file: file}
	k.ring.Store(ring)
	return k, nil
}

// NewKeys generates a key and writes it to a new file that only its owner can read. If the file
// already exists, the error matches fs.ErrExist. If you lose the file, you cannot decrypt the data
// that was encrypted with it.
func NewKeys(file string) error {
	text, err := addPrimaryKey(keyset.NewManager())
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = writeSyncClose(f, text)
	if err == nil {
		err = syncDir(filepath.Dir(file))
	}
	if err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// AddKey rotates the keys: it adds a new primary key to a file, and keeps the old keys for
// decryption. It replaces the file atomically. The new file has the same mode, and is owned by the
// calling user.
func AddKey(file string) error {
	keys, mode, err := readKeyset(file)
	if err != nil {
		return err
	}
	text, err := addPrimaryKey(keyset.NewManagerFromHandle(keys))
	if err != nil {
		return err
	}
	// Write a temporary file and rename it. A partial key file after a crash would lose all data
	// that the old keys have encrypted.
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".*")
	if err != nil {
		return err
	}
	err = errors.Join(f.Chmod(mode), writeSyncClose(f, text))
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := syncDir(filepath.Dir(file)); err != nil {
		return fmt.Errorf("%s has the new key, but a power failure may lose it: %w", file, err)
	}
	return nil
}

// addPrimaryKey generates a new primary key in m, and returns the contents of a key file with all
// keys of m.
func addPrimaryKey(m *keyset.Manager) ([]byte, error) {
	id, err := m.Add(daead.AESSIVKeyTemplate())
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	if err := m.SetPrimary(id); err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	keys, err := m.Handle()
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	var text bytes.Buffer
	if err := insecurecleartextkeyset.Write(keys, keyset.NewJSONWriter(&text)); err != nil {
		return nil, fmt.Errorf("write the keys: %w", err)
	}
	text.WriteByte('\n')
	return text.Bytes(), nil
}

func writeSyncClose(f *os.File, text []byte) error {
	_, err := f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncDir makes a new or renamed key file durable. Tests replace it.
var syncDir = dirsync.Sync

func readKeyset(file string) (*keyset.Handle, os.FileMode, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	mode := info.Mode().Perm()
	// Windows has no permission bits, and reports every file as world-readable.
	if info.Mode().IsRegular() && mode&0o006 != 0 && runtime.GOOS != "windows" {
		return nil, 0, fmt.Errorf("%s: the keys are readable by all users (mode %04o): chmod 600 %s", file, mode, file)
	}
	const maxFileBytes = 1 << 20 // enough for thousands of keys
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err != nil {
		return nil, 0, err
	}
	if text, err = textfile.Decode(text); err != nil {
		return nil, 0, fmt.Errorf("%s is %w", file, err)
	}
	keys, err := insecurecleartextkeyset.Read(keyset.NewJSONReader(bytes.NewReader(text)))
	if err != nil {
		return nil, 0, fmt.Errorf("%s is not a Tink keyset in JSON: %w", file, err)
	}
	return keys, mode, nil
}

func readKeyring(file string) (*keyring, error) {
	keys, _, err := readKeyset(file)
	if err != nil {
		return nil, err
	}
	ring := &keyring{byPrefix: make(map[string]*subtle.AESSIV)}
	for i := range keys.Len() {
		entry, err := keys.Entry(i)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if entry.KeyStatus() != keyset.Enabled {
			continue
		}
		// Without Tink's prefix, a ciphertext does not identify its key.
		key, ok := entry.Key().(*aessiv.Key)
		if !ok || key.Parameters().(*aessiv.Parameters).Variant() != aessiv.VariantTink {
			return nil, fmt.Errorf("%s: key %d is not for AES256_SIV with Tink's prefix", file, entry.KeyID())
		}
		cipher, err := subtle.NewAESSIV(key.KeyBytes().Data(insecuresecretdataaccess.Token{}))
		if err != nil {
			return nil, fmt.Errorf("%s: key %d: %w", file, entry.KeyID(), err)
		}
		prefix := string(key.OutputPrefix())
		ring.byPrefix[prefix] = cipher
		if entry.IsPrimary() {
			ring.primaryPrefix = prefix
		}
	}
	if ring.primaryPrefix == "" {
		return nil, fmt.Errorf("%s: there is no primary key", file)
	}
	return ring, nil
}
