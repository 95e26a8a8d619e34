package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
)

// Cipher provides authenticated encryption of streams.
type Cipher interface {
	// KeyID identifies the key that Encrypt uses. It consists of letters and digits.
	KeyID() string
	// CheckKey returns an error unless Decrypt has this key.
	CheckKey(keyID string) error
	Encrypt(w io.Writer, associatedData []byte) (io.WriteCloser, error)
	Decrypt(keyID string, r io.Reader, associatedData []byte) (io.Reader, error)
}

// ErrEncrypted means that the file is encrypted, and the reader does not have its key.
var ErrEncrypted = errors.New("the backup is encrypted")

const (
	encryptedFormatVersion = 2
	maxKeyIDBytes          = 64
)

var keyIDPattern = regexp.MustCompile(`^\w+$`)

// encryptedHeader returns the bytes that precede the ciphertext. They are also its associated data.
func encryptedHeader(keyID string) []byte {
	b := binary.BigEndian.AppendUint16([]byte(magic), encryptedFormatVersion)
	b = binary.BigEndian.AppendUint32(b, uint32(len(keyID)))
	return append(b, keyID...)
}

// WriteEncrypted calls write to produce a backup, and writes it to w as an encrypted file. If
// cipher is nil, it writes the backup as it is.
func WriteEncrypted(w io.Writer, cipher Cipher, write func(io.Writer) error) error {
	if cipher == nil {
		return write(w)
	}
	header := encryptedHeader(cipher.KeyID())
	if _, err := w.Write(header); err != nil {
		return err
	}
	plaintext, err := cipher.Encrypt(w, header)
	if err != nil {
		return err
	}
	if err := write(plaintext); err != nil {
		return err // without its last segment, the output cannot pass for a complete file
	}
	return plaintext.Close()
}

// Decrypt returns a reader of the backup in r, and the id of the key that encrypts it. If r is not
// an encrypted file, the id is empty and the reader returns r's bytes unchanged. cipher may be nil.
// Decrypt returns ErrEncrypted if cipher lacks the key. The reader returns ErrDamaged if the file
// was changed or truncated.
func Decrypt(r io.Reader, cipher Cipher) (plaintext io.Reader, keyID string, err error) {
	header, err := io.ReadAll(io.LimitReader(r, int64(headerSize)))
	if err != nil {
		return nil, "", err
	}
	const lengthOffset = len(magic) + 2
	if len(header) < headerSize || !bytes.HasPrefix(header, encryptedHeader("")[:lengthOffset]) {
		return io.MultiReader(bytes.NewReader(header), r), "", nil
	}
	length := int64(binary.BigEndian.Uint32(header[lengthOffset:]))
	id, err := io.ReadAll(io.LimitReader(r, min(length, maxKeyIDBytes)))
	if err != nil {
		return nil, "", err
	}
	if int64(len(id)) != length || !keyIDPattern.Match(id) {
		return nil, "", fmt.Errorf("%w: invalid key id", ErrDamaged)
	}
	keyID = string(id)
	if cipher == nil {
		return nil, keyID, fmt.Errorf("%w with key %s, but no key file was given", ErrEncrypted, keyID)
	}
	if err := cipher.CheckKey(keyID); err != nil {
		return nil, keyID, fmt.Errorf("%w, and %w", ErrEncrypted, err)
	}
	d := &decryptingReader{ciphertext: errorRecorder{r: r}}
	d.plaintext, err = cipher.Decrypt(keyID, &d.ciphertext, encryptedHeader(keyID))
	if err != nil {
		return nil, keyID, d.classify(err)
	}
	return d, keyID, nil
}

// decryptingReader reports the cipher's own errors as ErrDamaged.
type decryptingReader struct {
	ciphertext errorRecorder
	plaintext  io.Reader
}

func (d *decryptingReader) Read(p []byte) (int, error) {
	n, err := d.plaintext.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = d.classify(err)
	}
	return n, err
}

func (d *decryptingReader) classify(cipherErr error) error {
	if d.ciphertext.err != nil {
		return d.ciphertext.err
	}
	return fmt.Errorf("%w: decrypt: %s", ErrDamaged, cipherErr.Error())
}

// errorRecorder records an error of r other than io.EOF.
type errorRecorder struct {
	r   io.Reader
	err error
}

func (e *errorRecorder) Read(p []byte) (int, error) {
	n, err := e.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		e.err = err
	}
	return n, err
}
