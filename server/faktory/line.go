package faktory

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
	// maxHelloBytes is the size limit of the line with the HELLO command.
	maxHelloBytes = 16 << 10
	// maxLineBytes is the size limit of a command line after HELLO. It is enough for a PUSHB of
	// 1,000 jobs.
	maxLineBytes = 4 << 20
	// maxNameListBytes is the size limit of the arguments of BEAT, FETCH and QUEUE, which contain
	// only names.
	maxNameListBytes = 64 << 10
	// maxBufferedBytes limits the total size of the command lines that are being read or executed,
	// across all connections.
	maxBufferedBytes = 256 << 20
	// maxErrorReplyBytes is the length at which the text of an error reply is truncated.
	maxErrorReplyBytes = 1 << 10
)

var errBufferBudget = clientError("too many long lines are under way: send this one later")

// readLine reads a line and strips its terminator. It rejects a line that is longer than maxBytes.
// While it reads a line that exceeds r's buffer, it charges the bytes to buffered, and fails if
// that total exceeds maxBufferedBytes.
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

// reply is the reply to a command, encoded in the Redis protocol (RESP).
type reply []byte

var (
	okReply   = reply("+OK\r\n")
	nullReply = reply("$-1\r\n")
)

func simpleReply(text string) reply { return reply("+" + text + "\r\n") }

func bulkReply(b []byte) reply { return fmt.Appendf(nil, "$%d\r\n%s\r\n", len(b), b) }

// errorReply encodes text as an error reply: one line of valid UTF-8, truncated to
// maxErrorReplyBytes.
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

// jsonReply encodes v as JSON in a bulk reply.
func jsonReply(v any) (reply, error) {
	b, err := json.Marshal(v)
	return bulkReply(b), err
}

// clientError is an error whose text is meant for the client.
type clientError string

func (r clientError) Error() string { return string(r) }

// clientErrorText returns the text of a clientError. It returns "" for any other error, such as
// that of a broken connection.
func clientErrorText(err error) string {
	if r, ok := errors.AsType[clientError](err); ok {
		return string(r)
	}
	return ""
}
