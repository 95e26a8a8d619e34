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
	maxContentType = 128 // bytes, as for tasks that are not sealed
	prefixSize     = 5   // of what Tink seals: a 1 and the key's id
)

// role tells payloads, results and signals apart, which must not pass for each other.
type role string

const (
	payload role = "payload"
	result  role = "result"
	signal  role = "signal"
)

// Keys encrypts and decrypts payloads and results. It is safe for concurrent use.
type Keys struct {
	file       string
	allowPlain bool
	now        atomic.Pointer[keyring]
}

// keyring is what a file had when it was read.
type keyring struct {
	primary string // the prefix of the key that seals
	byName  map[string]*subtle.AESSIV
}

// AllowPlain returns a copy of the keys that also accepts unencrypted data. Use it in workers and
// readers while some producers have no keys yet. The result of an unencrypted payload is not
// encrypted either.
func (k *Keys) AllowPlain() *Keys {
	lax := &Keys{file: k.file, allowPlain: true}
	lax.now.Store(k.now.Load())
	return lax
}

// content is what was or will be sealed.
type content struct {
	data        []byte
	contentType string
	key         string // the prefix of its key; empty: the primary one
}

func (k *Keys) seal(as role, queue, kind string, c content) ([]byte, error) {
	if len(c.contentType) > maxContentType {
		return nil, fmt.Errorf("seal: content type of %d bytes, want at most %d", len(c.contentType), maxContentType)
	}
	now := k.now.Load()
	if now.byName[c.key] == nil {
		c.key = now.primary
	}
	plain := make([]byte, 0, 1+len(c.contentType)+len(c.data))
	plain = append(plain, byte(len(c.contentType)))
	plain = append(plain, c.contentType...)
	plain = append(plain, c.data...)
	sealed, err := now.byName[c.key].EncryptDeterministically(plain, boundTo(as, queue, kind))
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	return append([]byte(c.key), sealed...), nil
}

func (k *Keys) open(as role, queue, kind string, data []byte, contentType string) (content, error) {
	if contentType != ContentType {
		return content{}, fmt.Errorf("the %s is %w", as, ErrNotSealed)
	}
	if len(data) < prefixSize {
		return content{}, fmt.Errorf("the %s was %w", as, ErrDamaged)
	}
	name := string(data[:prefixSize])
	key, err := k.find(name)
	if err != nil {
		return content{}, fmt.Errorf("the %s was %w", as, err)
	}
	plain, err := key.DecryptDeterministically(data[prefixSize:], boundTo(as, queue, kind))
	if err != nil || len(plain) == 0 || len(plain) <= int(plain[0]) {
		return content{}, fmt.Errorf("the %s was %w", as, ErrDamaged)
	}
	end := 1 + int(plain[0])
	return content{data: plain[end:], contentType: string(plain[1:end]), key: name}, nil
}

// find returns the key with a prefix. The file may have got it since it was read.
func (k *Keys) find(name string) (*subtle.AESSIV, error) {
	if key := k.now.Load().byName[name]; key != nil {
		return key, nil
	}
	anew, err := readKeyring(k.file)
	if err != nil {
		return nil, fmt.Errorf("%w (%d), and the keys cannot be reloaded: %w", ErrUnknownKey, idOf(name), err)
	}
	k.now.Store(anew)
	if key := anew.byName[name]; key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%w (%d)", ErrUnknownKey, idOf(name))
}

func idOf(name string) uint32 { return binary.BigEndian.Uint32([]byte(name[1:])) }

// boundTo is the associated data. Masters write the default queue's name into every task that
// names none.
func boundTo(as role, queue, kind string) []byte {
	if queue == "" {
		queue = "default"
	}
	return []byte(string(as) + "\x00" + queue + "\x00" + kind)
}
