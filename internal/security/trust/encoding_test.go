package trust

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// The encoding and the pin of this secret must never change. docs/adr/0010-cluster-key.md has the
// same values.
const (
	goldenKey = "tkkey1_aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypunxlzjy"
	goldenPin = "i242lrjyqyxbtmjdjei5kgufey"
)

func sequentialSecret(first byte) []byte {
	b := make([]byte, secretBytes)
	for i := range b {
		b[i] = first + byte(i)
	}
	return b
}

func TestKeyDerivationIsFrozen(t *testing.T) {
	if got := encodeSecret(keyPrefix, sequentialSecret(0)); got != goldenKey {
		t.Errorf("the key is written %s, want %s", got, goldenKey)
	}
	k, err := ParseKey(goldenKey)
	if err != nil {
		t.Fatal(err)
	}
	if got := k.Pin().String(); got != goldenPin {
		t.Errorf("its pin is %s, want %s", got, goldenPin)
	}
	again, err := ParseKey(goldenKey)
	if err != nil || !bytes.Equal(k.root.Raw, again.root.Raw) {
		t.Errorf("two masters make different certificates of the CA: %v", err)
	}
}

func TestTokenDerivationIsFrozen(t *testing.T) {
	const line, id = "tktok1_aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypunxlzjy", "r54ssqpdrbee5ov6dujimigswm"
	if got := encodeSecret(tokenPrefix, sequentialSecret(0)); got != line {
		t.Errorf("the token is written %s, want %s", got, line)
	}
	token, err := ParseToken(line)
	if err != nil {
		t.Fatal(err)
	}
	if got := token.ID().String(); got != id {
		t.Errorf("its id is %s, want %s", got, id)
	}
	if got := token.Cluster(); !bytes.Equal(got[:], sequentialSecret(16)[:16]) {
		t.Errorf("it is for cluster %s", got)
	}
}

func TestCorruptedKeysAreRejected(t *testing.T) {
	for _, c := range []struct {
		name, line string
		want       error
	}{
		{"cut", goldenKey[:len(goldenKey)-1], ErrCorrupted},
		{"longer", goldenKey + "a", ErrCorrupted},
		{"a letter changed", strings.Replace(goldenKey, "q", "r", 1), ErrCorrupted},
		{"upper case", keyPrefix + strings.ToUpper(goldenKey[len(keyPrefix):]), ErrCorrupted},
		{"broken line", goldenKey[:20] + "\n" + goldenKey[20:], ErrCorrupted},
		{"empty", "", ErrWrongKind},
		{"a token", encodeSecret(tokenPrefix, sequentialSecret(0)), ErrWrongKind},
		{"another version", strings.Replace(goldenKey, "key1", "key2", 1), ErrWrongKind},
	} {
		if _, err := ParseKey(c.line); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
}

func FuzzKey(f *testing.F) {
	f.Add(goldenKey)
	f.Add(encodeSecret(tokenPrefix, sequentialSecret(9)))
	f.Add("tkkey1_")
	f.Fuzz(func(t *testing.T, line string) {
		for _, prefix := range []string{keyPrefix, tokenPrefix} {
			secret, err := decodeSecret(prefix, line)
			if err == nil && encodeSecret(prefix, secret) != line {
				t.Errorf("%q is another way to write %q", line, encodeSecret(prefix, secret))
			}
		}
	})
}
