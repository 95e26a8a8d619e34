package backup

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/taskraft/taskraft/cluster/store/backup/keyring"
)

func TestEncryptedFile(t *testing.T) {
	parse := func(letters ...string) Cipher {
		var text string
		for _, letter := range letters {
			text += strings.Repeat(letter, 43) + "=\n"
		}
		keys, err := keyring.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return keys
	}
	read := func(r io.Reader, keys Cipher) (string, error) {
		plaintext, _, err := Decrypt(r, keys)
		if err != nil {
			return "", err
		}
		b, err := io.ReadAll(plaintext)
		return string(b), err
	}
	const secret = "a customer's address, and more"
	var buffer bytes.Buffer
	err := WriteEncrypted(&buffer, parse("A"), func(w io.Writer) error {
		_, err := io.WriteString(w, secret)
		return err
	})
	file := buffer.Bytes()
	if err != nil || bytes.Contains(file, []byte(secret)) {
		t.Fatalf("wrote %q: %v", file, err)
	}
	for name, r := range map[string]io.Reader{"encrypted": bytes.NewReader(file), "unencrypted": strings.NewReader(secret)} {
		if got, err := read(r, parse("E", "A")); got != secret || err != nil {
			t.Errorf("an %s file after a key rotation: %q, %v", name, got, err)
		}
	}
	for _, keys := range []Cipher{nil, parse("E")} {
		if _, err := read(bytes.NewReader(file), keys); !errors.Is(err, ErrEncrypted) {
			t.Errorf("without the key: %v", err)
		}
	}
	if _, err := Open(bytes.NewReader(file)); !errors.Is(err, ErrEncrypted) {
		t.Errorf("Open: %v", err)
	}
	errDisk := errors.New("the disk failed")
	for n := headerSize; n < len(file); n++ {
		if _, err := read(bytes.NewReader(file[:n]), parse("A")); !errors.Is(err, ErrDamaged) {
			t.Errorf("cut at %d: %v", n, err)
		}
		if _, err := read(io.MultiReader(bytes.NewReader(file[:n]), iotest.ErrReader(errDisk)), parse("A")); !errors.Is(err, errDisk) {
			t.Errorf("unreadable from %d: %v", n, err)
		}
		changed := bytes.Clone(file)
		changed[n] ^= 1
		if _, err := read(bytes.NewReader(changed), parse("A")); err == nil {
			t.Errorf("a change at %d was accepted", n)
		}
	}
}
