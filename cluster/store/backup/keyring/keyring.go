package keyring

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tink-crypto/tink-go/v2/streamingaead/subtle"
)

const (
	keyBytes     = 32
	segmentBytes = 1 << 20
)

// Keys implements backup.Cipher. It encrypts with the first key, and can decrypt with any of them.
type Keys struct {
	primaryID string
	byID      map[string]*subtle.AESGCMHKDF
}

// Parse reads a key file: one key per line, each 32 bytes in base64.
func Parse(text string) (*Keys, error) {
	k := &Keys{byID: make(map[string]*subtle.AESGCMHKDF)}
	for i, line := range strings.Fields(text) {
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(key) != keyBytes {
			return nil, fmt.Errorf("key %d is not %d bytes in base64", i+1, keyBytes)
		}
		sum := sha256.Sum256(append([]byte("taskraft-backup-key-id"), key...))
		id := hex.EncodeToString(sum[:6])
		if k.byID[id], err = subtle.NewAESGCMHKDF(key, "SHA256", keyBytes, segmentBytes, 0); err != nil {
			return nil, err
		}
		k.primaryID = cmp.Or(k.primaryID, id)
	}
	if k.primaryID == "" {
		return nil, errors.New("the file has no key")
	}
	return k, nil
}

// KeyID identifies the first key without revealing it.
func (k *Keys) KeyID() string { return k.primaryID }

// Encrypt returns a writer that encrypts to w. The caller must close it.
func (k *Keys) Encrypt(w io.Writer, associatedData []byte) (io.WriteCloser, error) {
	return k.byID[k.primaryID].NewEncryptingWriter(w, associatedData)
}

// Decrypt returns a reader that fails if r was changed or truncated.
func (k *Keys) Decrypt(keyID string, r io.Reader, associatedData []byte) (io.Reader, error) {
	if err := k.CheckKey(keyID); err != nil {
		return nil, err
	}
	return k.byID[keyID].NewDecryptingReader(r, associatedData)
}

// CheckKey returns an error unless the key file has this key.
func (k *Keys) CheckKey(keyID string) error {
	if k.byID[keyID] == nil {
		return fmt.Errorf("the key file lacks key %s", keyID)
	}
	return nil
}
