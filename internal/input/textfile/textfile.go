// Package textfile reads text files as editors and shells save them. Notepad may write a byte order
// mark, and > in Windows PowerShell writes UTF-16 with such a mark.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrEncoding is the error for a text that is neither UTF-8, nor UTF-16 with a byte order mark.
var ErrEncoding = errors.New("not UTF-8 text: save it as UTF-8")

// ErrZeroByte is the ErrEncoding for a NUL byte, as in UTF-32, or in UTF-16 without a byte order mark.
var ErrZeroByte = fmt.Errorf("%w (it has NUL bytes, like UTF-16 without a byte order mark)", ErrEncoding)

// NewDecoder returns a transformer that converts a text file to UTF-8 without its byte order mark. It
// fails with ErrEncoding at the first byte that shows another encoding.
func NewDecoder() transform.Transformer {
	return transform.Chain(unicode.BOMOverride(transform.Nop), textValidator{})
}

// textValidator rejects invalid UTF-8 and NUL bytes.
type textValidator struct{ transform.NopResetter }

// Transform implements [transform.Transformer].
func (textValidator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	text, _, hasZero := bytes.Cut(src, []byte{0})
	nDst, nSrc, err = encoding.UTF8Validator.Transform(dst, text, atEOF || hasZero)
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = ErrEncoding
	} else if err == nil && hasZero {
		err = ErrZeroByte
	}
	return nDst, nSrc, err
}

// Decode returns the contents of a small file as UTF-8, or ErrEncoding. It also removes the byte order
// marks at the start of later lines, which result from concatenating files.
func Decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(NewDecoder(), data)
	if err != nil {
		return nil, err
	}
	return bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n")), nil
}

// ReadFile is like [os.ReadFile], followed by [Decode].
func ReadFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if data, err = Decode(data); err != nil {
		return nil, fmt.Errorf("%s is %w", path, err)
	}
	return data, nil
}
