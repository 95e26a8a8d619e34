package sealed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/tink-crypto/tink-go/v2/daead/subtle"
)

// ContentType is the content type of all encrypted data. The original content type is inside the
// ciphertext.
const ContentType = "application/vnd.taskraft.sealed"

var (
	// ErrNotSealed reports that a payload or result is not encrypted.
	ErrNotSealed = errors.New("not sealed")
	// ErrUnknownKey reports that the data was encrypted with a key that is not in the key file.
	ErrUnknownKey = errors.New("sealed with a key that is not known here")
	// ErrDamaged reports that the data was modified, or was encrypted for another queue or kind.
	ErrDamaged = errors.New("changed since it was sealed, or sealed for another queue or kind")
)

const (
	maxContentTypeBytes = 128 // the same limit as for unencrypted tasks
	keyPrefixBytes      = 5   // Tink's ciphertext prefix: the byte 1 and the key's id
)

// purpose is the part of the associated data that distinguishes payloads, results and signals, so
// that one cannot be passed off as another.
type purpose string

const (
	purposePayload purpose = "payload"
	purposeResult  purpose = "result"
	purposeSignal  purpose = "signal"
)

// Keys encrypts and decrypts payloads and results. It is safe for concurrent use.
type Keys struct {
	file       string
	allowPlain bool
	ring       atomic.Pointer[keyring]
}

// keyring is an immutable snapshot of the enabled keys in a key file.
type keyring struct {
	primaryPrefix string // the prefix of the key that encrypts
	byPrefix      map[string]*subtle.AESSIV
}

// AllowPlain returns a copy of k that also accepts unencrypted data. Use it in workers and readers
// while some producers have no keys yet. If a payload is unencrypted, its result is not encrypted
// either.
func (k *Keys) AllowPlain() *Keys {
	lenient := &Keys{file: k.file, allowPlain: true}
	lenient.ring.Store(k.ring.Load())
	return lenient
}

// plaintext is data before encryption or after decryption.
type plaintext struct {
	data        []byte
	contentType string
	// keyPrefix identifies the key that decrypted the data, or the key to encrypt it with. If it is
	// empty or unknown, the data is encrypted with the primary key.
	keyPrefix string
}

func (k *Keys) seal(purpose purpose, queue, kind string, c plaintext) ([]byte, error) {
	if len(c.contentType) > maxContentTypeBytes {
		return nil, fmt.Errorf("seal: content type of %d bytes, want at most %d", len(c.contentType), maxContentTypeBytes)
	}
	ring := k.ring.Load()
	if ring.byPrefix[c.keyPrefix] == nil {
		c.keyPrefix = ring.primaryPrefix
	}
	plain := make([]byte, 0, 1+len(c.contentType)+len(c.data))
	plain = append(plain, byte(len(c.contentType)))
	plain = append(plain, c.contentType...)
	plain = append(plain, c.data...)
	sealed, err := ring.byPrefix[c.keyPrefix].EncryptDeterministically(plain, associatedData(purpose, queue, kind))
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	return append([]byte(c.keyPrefix), sealed...), nil
}

func (k *Keys) open(purpose purpose, queue, kind string, data []byte, contentType string) (plaintext, error) {
	if contentType != ContentType {
		return plaintext{}, fmt.Errorf("the %s is %w", purpose, ErrNotSealed)
	}
	if len(data) < keyPrefixBytes {
		return plaintext{}, fmt.Errorf("the %s was %w", purpose, ErrDamaged)
	}
	prefix := string(data[:keyPrefixBytes])
	key, err := k.findKey(prefix)
	if err != nil {
		return plaintext{}, fmt.Errorf("the %s was %w", purpose, err)
	}
	plain, err := key.DecryptDeterministically(data[keyPrefixBytes:], associatedData(purpose, queue, kind))
	if err != nil || len(plain) == 0 || len(plain) <= int(plain[0]) {
		return plaintext{}, fmt.Errorf("the %s was %w", purpose, ErrDamaged)
	}
	end := 1 + int(plain[0])
	return plaintext{data: plain[end:], contentType: string(plain[1:end]), keyPrefix: prefix}, nil
}

// findKey returns the key with a prefix. If the key is unknown, findKey rereads the key file, to
// which the key may have been added.
func (k *Keys) findKey(prefix string) (*subtle.AESSIV, error) {
	if key := k.ring.Load().byPrefix[prefix]; key != nil {
		return key, nil
	}
	reloaded, err := readKeyring(k.file)
	if err != nil {
		return nil, fmt.Errorf("%w (%d), and the keys cannot be reloaded: %w", ErrUnknownKey, parseKeyID(prefix), err)
	}
	k.ring.Store(reloaded)
	if key := reloaded.byPrefix[prefix]; key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%w (%d)", ErrUnknownKey, parseKeyID(prefix))
}

func parseKeyID(prefix string) uint32 { return binary.BigEndian.Uint32([]byte(prefix[1:])) }

// associatedData returns the associated data that binds a ciphertext to its purpose, queue and
// kind. An empty queue counts as "default", because the masters write that name into every task
// without a queue.
func associatedData(purpose purpose, queue, kind string) []byte {
	if queue == "" {
		queue = "default"
	}
	return []byte(string(purpose) + "\x00" + queue + "\x00" + kind)
}
