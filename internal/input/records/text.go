package records

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/transform"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// headBytes is how much of a text is inspected to detect its format.
const headBytes = 64 << 10

var (
	errEncoding = errors.New("not UTF-8, perhaps Latin-1 or Windows-1252: save the file as UTF-8, " +
		"or convert it with iconv -f WINDOWS-1252 -t UTF-8")
	errTooLong = errors.New("a record or YAML document is larger than 24 MiB: split it, for example into JSON lines")
)

// textReader decodes a file to UTF-8 without byte order marks, and normalizes line endings to \n.
// Each Read returns at most one line. A parser therefore never reads past its current line, which
// keeps the line number accurate for its errors.
type textReader struct {
	in           *bufio.Reader
	line         int  // line number of the bytes returned last
	atLineStart  bool // the last Read finished a line
	recordLine   int  // the line after the previous record
	recordBudget int  // bytes that may still be read before the next record must begin
	// mustHaveRecords makes a text without records an error. It is cleared once a list has been
	// read, because an empty list is valid.
	mustHaveRecords bool
	utf16           bool
	err             error // the read error other than io.EOF, if any
}

// NewTextReader returns a reader that decodes a text of at most MaxRecordBytes to UTF-8 without a
// byte order mark, and normalizes line endings to \n. The reader's errors are of type *Error.
func NewTextReader(in io.Reader) (io.Reader, error) { return newTextReader(in) }

func newTextReader(in io.Reader) (*textReader, error) {
	raw := bufio.NewReader(in)
	head, err := raw.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, errorAtLine(0, "%w", err)
	}
	if kind := binaryFileKind(head); kind != "" {
		return nil, errorAtLine(0, "this is %s: save or unpack it as text, for example as CSV", kind)
	}
	t := &textReader{atLineStart: true, mustHaveRecords: true, recordBudget: MaxRecordBytes}
	t.utf16 = bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff"))
	t.in = bufio.NewReaderSize(transform.NewReader(raw, textfile.NewDecoder()), headBytes)
	return t, nil
}

// binaryFileKind recognizes binary formats that users mistake for text. It returns a description,
// or "".
func binaryFileKind(head []byte) string {
	for magic, kind := range map[string]string{
		"PK\x03\x04": "a workbook or another zip file", "\xd0\xcf\x11\xe0": "a workbook in an old office format",
		"\x1f\x8b": "a gzip file", "\x28\xb5\x2f\xfd": "a zstd file", "%PDF": "a PDF",
	} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return kind
		}
	}
	return ""
}

func (t *textReader) Read(p []byte) (int, error) {
	n, err := t.read(p)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	line := t.line
	if t.atLineStart {
		line++ // the error is in the next line
	}
	switch {
	case errors.Is(err, textfile.ErrEncoding) && !errors.Is(err, textfile.ErrZeroByte):
		err = errEncoding
	case errors.Is(err, errTooLong):
		line = max(t.recordLine, 1)
	}
	t.err = &Error{Line: line, Err: err}
	return n, t.err
}

func (t *textReader) read(p []byte) (int, error) {
	if t.atLineStart {
		if err := t.skipBOM(); err != nil {
			return 0, err
		}
	}
	if _, err := t.in.Peek(1); err != nil {
		return 0, err
	}
	if t.recordBudget == 0 {
		return 0, errTooLong
	}
	b, err := t.in.Peek(min(t.in.Buffered(), len(p), t.recordBudget))
	if err != nil {
		return 0, err
	}
	if t.atLineStart {
		t.line++
		t.atLineStart = false
	}
	if end := bytes.IndexAny(b, "\r\n"); end >= 0 {
		b, t.atLineStart = b[:end+1], true
	}
	n := copy(p, b)
	t.recordBudget -= n
	if _, err := t.in.Discard(n); err != nil {
		return 0, err
	}
	if t.atLineStart && p[n-1] == '\r' {
		p[n-1] = '\n'
		if after, _ := t.in.Peek(1); len(after) == 1 && after[0] == '\n' {
			_, err = t.in.Discard(1)
		}
	}
	return n, err
}

// peekLine returns the next line with its \n or \r\n, without consuming it. The reader must be at the
// start of a line. peekLine returns nil if the line ends otherwise, is longer than the buffer or cannot
// be read. Read then returns the line or the error.
func (t *textReader) peekLine() []byte {
	for searched := 0; ; {
		b, _ := t.in.Peek(max(t.in.Buffered(), searched+1)) // an error recurs in Read
		if len(b) == searched {
			return nil
		}
		if end := bytes.IndexByte(b[searched:], '\n'); end >= 0 {
			line := b[:searched+end+1]
			if cr := bytes.IndexByte(line, '\r'); cr >= 0 && cr != len(line)-len("\r\n") {
				return nil
			}
			return line
		}
		searched = len(b)
	}
}

// discardLine consumes the line that peekLine has returned.
func (t *textReader) discardLine(line []byte) {
	_, _ = t.in.Discard(len(line)) // buffered bytes can always be discarded
	t.line++
}

// skipBOM skips a byte order mark. Concatenated files have them in the middle too.
func (t *textReader) skipBOM() error {
	const bom = "\ufeff"
	b, err := t.in.Peek(len(bom))
	if string(b) != bom {
		if len(b) > 0 {
			return nil
		}
		return err
	}
	_, err = t.in.Discard(len(bom))
	return err
}

// beginRecord marks the start of a record, and resets the size limit.
func (t *textReader) beginRecord() {
	t.recordBudget, t.recordLine = MaxRecordBytes, t.line
	if t.atLineStart {
		t.recordLine++
	}
}

// wrapError adds the current line to a parser's error. If reading the text has failed, it returns
// that error instead, because it is the cause.
func (t *textReader) wrapError(err error) error {
	if t.err != nil {
		return t.err
	}
	return &Error{Line: t.line, Err: err}
}

// checkUTF16 rejects a record from a UTF-16 file if it contains U+FFFD, which the decoder
// substitutes for malformed input.
func (t *textReader) checkUTF16(r Record) (Record, error) {
	if t.utf16 && bytes.ContainsRune(r.Data, '\ufffd') {
		return r, errorAtLine(r.Line, "broken UTF-16: save the file as UTF-8")
	}
	return r, nil
}
