package trust

import (
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strings"
)

// The prefixes of the two secrets that people copy, each with the version of its form.
const (
	keyPrefix   = "tkkey1_"
	tokenPrefix = "tktok1_"
)

// secretBytes is how many bytes both strings carry, besides their checksum.
const secretBytes = 32

var (
	// ErrCorrupted is a string that was cut or changed when it was copied.
	ErrCorrupted = errors.New("it is truncated or corrupted: copy the whole line again")
	// ErrWrongKind is a string that is no cluster key, or no token.
	ErrWrongKind = errors.New("it is of another kind")
)

// lowerBase32 is base32 in lower case without padding: a double click selects all of it.
var lowerBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeSecret writes a secret with a checksum, so that a damaged one is known before any dial.
func encodeSecret(prefix string, secret []byte) string {
	b := binary.BigEndian.AppendUint32(append([]byte(nil), secret...), crc32.Checksum(secret, castagnoli))
	return prefix + lowerBase32.EncodeToString(b)
}

// wrongKindError is the prefix that was wanted.
type wrongKindError string

func (e wrongKindError) Error() string {
	kind := "cluster key"
	if e == tokenPrefix {
		kind = "token"
	}
	return "not a " + kind + ": it must begin with " + string(e)
}

func (wrongKindError) Is(err error) bool { return err == ErrWrongKind }

// decodeSecret is the opposite of seal. It accepts nothing that seal would not have written.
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
