package fwp

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"
)

const (
	maxHelloBytes      = 16 << 10  // bytes of a HELLO
	maxLineBytes       = 4 << 20   // of any other line: a PUSHB with a thousand jobs
	maxNameListBytes   = 64 << 10  // of a line that has only names
	maxBufferedBytes   = 256 << 20 // of all lines at a time, until they are answered
	maxErrorReplyBytes = 1 << 10   // of a refusal
)

var errBufferBudget = clientError("too many long lines are under way: send this one later")

// readLine reads a line without its end. What is longer than most is refused, and counts in reading
// until then.
func readLine(r *bufio.Reader, maxBytes int, buffered *atomic.Int64) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if err == nil {
		return bytes.TrimRight(line, "\r\n"), nil
	}
	var long []byte
	charged := int64(0)
	defer func() { buffered.Add(-charged) }()
	for errors.Is(err, bufio.ErrBufferFull) {
		if len(long)+len(line) > maxBytes {
			return nil, clientError(fmt.Sprintf("a line has at most %d bytes here", maxBytes))
		}
		charged += int64(len(line))
		if buffered.Add(int64(len(line))) > maxBufferedBytes {
			return nil, errBufferBudget
		}
		long = append(long, line...)
		line, err = r.ReadSlice('\n')
	}
	if err != nil {
		return nil, err
	}
	return bytes.TrimRight(append(long, line...), "\r\n"), nil
}

// A reply is what a command is answered with, in the encoding of Redis.
type reply []byte

var (
	okReply   = reply("+OK\r\n")
	nullReply = reply("$-1\r\n")
)

func simpleReply(text string) reply { return reply("+" + text + "\r\n") }

func bulkReply(b []byte) reply { return fmt.Appendf(nil, "$%d\r\n%s\r\n", len(b), b) }

// errorReply says why a command was refused, on one line.
func errorReply(text string) reply {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), 2*maxErrorReplyBytes)], "\uFFFD"))
	if len(text) > maxErrorReplyBytes {
		text = text[:maxErrorReplyBytes]
		for !utf8.ValidString(text) {
			text = text[:len(text)-1]
		}
	}
	return reply("-ERR " + text + "\r\n")
}

// jsonReply answers with a value that encodes.
func jsonReply(v any) (reply, error) {
	b, err := json.Marshal(v)
	return bulkReply(b), err
}

// clientError is an error that the client is told.
type clientError string

func (r clientError) Error() string { return string(r) }

// clientErrorText returns what the client is told of an error; "": its connection is of no more use.
func clientErrorText(err error) string {
	if r, ok := errors.AsType[clientError](err); ok {
		return string(r)
	}
	return ""
}
