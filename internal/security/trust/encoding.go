package trust

import (
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
)

// The prefixes of the text forms of cluster keys and tokens. Each includes the version of its
// format.
const (
	keyPrefix   = "tkkey1_"
	tokenPrefix = "tktok1_"
)

// secretBytes is the size of a decoded cluster key or token, without its checksum.
const secretBytes = 32

var (
	// ErrCorrupted means that a key or token was truncated or altered when it was copied.
	ErrCorrupted = errors.New("it is truncated or corrupted: copy the whole line again")
	// ErrWrongKind means that a string lacks the prefix of the expected secret, a cluster key or a
	// token.
	ErrWrongKind = errors.New("it is of another kind")
)

// lowerBase32 is base32 in lower case without padding, so that a double click selects the whole
// string.
var lowerBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeSecret encodes a secret with a checksum, so that corruption is detected before any
// connection is made.
func encodeSecret(prefix string, secret []byte) string {
	b := binary.BigEndian.AppendUint32(append([]byte(nil), secret...), crc32.Checksum(secret, castagnoli))
	return prefix + lowerBase32.EncodeToString(b)
}

// wrongKindError is an ErrWrongKind whose value is the expected prefix.
type wrongKindError string

func (e wrongKindError) Error() string {
	kind := "cluster key"
	if e == tokenPrefix {
		kind = "token"
	}
	return "not a " + kind + ": it must begin with " + string(e)
}

func (wrongKindError) Is(err error) bool { return err == ErrWrongKind }

// decodeSecret is the inverse of encodeSecret. It accepts only the exact text that encodeSecret
// produces.
func decodeSecret(prefix, s string) ([]byte, error) {
	body, ok := strings.CutPrefix(s, prefix)
	if !ok {
		return nil, wrongKindError(prefix)
	}
	b, err := lowerBase32.DecodeString(body)
	if err != nil || len(b) != secretBytes+crc32.Size || lowerBase32.EncodeToString(b) != body {
		return nil, ErrCorrupted
	}
	secret := b[:secretBytes]
	if crc32.Checksum(secret, castagnoli) != binary.BigEndian.Uint32(b[secretBytes:]) {
		return nil, ErrCorrupted
	}
	return secret, nil
}
