package web

import (
	"bytes"
	"errors"
	"net"
	"strconv"
	"strings"
)

// errAmbiguousFraming ends a connection. The server answers 400 to an error like it.
var errAmbiguousFraming = errors.New("the end of the request is ambiguous")

// framingConn is a connection that refuses requests whose end two readers may see at two
// places: a proxy and a master that disagree let one client write another's request
// (RFC 9112, 11.2). net/http would accept some of them, and hides that they were so.
type framingConn struct {
	net.Conn
	parser framingParser
	err    error
}

// Read implements net.Conn.
func (c *framingConn) Read(b []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.Conn.Read(b)
	valid, ambiguous := c.parser.feed(b[:n])
	if !ambiguous {
		return n, err
	}
	c.err = errAmbiguousFraming // what is before it is still answered
	if valid == 0 {
		return 0, c.err
	}
	return valid, nil
}

// framingState is where in a request a connection is.
type framingState int

const (
	stateHead        framingState = iota // request line and fields
	stateBody                            // of a known length
	stateChunkSize                       // the line with the size of a chunk
	stateChunkData                       // a chunk and the line end behind it
	stateTrailers                        // fields behind the last chunk
	statePassThrough                     // the server refuses the rest itself, or it is no HTTP
)

// maxLineBytes is how much of a line is kept: enough for each field that matters here.
const maxLineBytes = 256

// framingParser follows where requests begin and end.
type framingParser struct {
	state             framingState
	line              []byte // so far
	truncated         bool   // the line is longer than what is kept
	remaining         int64  // of a body or a chunk
	sawRequestLine    bool   // the head has its request line
	isHTTP10          bool   // HTTP/1.0 or older
	contentLengths    int
	transferEncodings int
	chunked           bool
	badField          bool
}

// feed follows b. If a head in it is ambiguous, it returns how much is before its end.
func (p *framingParser) feed(b []byte) (valid int, ambiguous bool) {
	for i := 0; i < len(b); {
		switch p.state {
		case statePassThrough:
			return len(b), false
		case stateBody, stateChunkData:
			n := min(p.remaining, int64(len(b)-i))
			i, p.remaining = i+int(n), p.remaining-n
			if p.remaining == 0 {
				p.finishData()
			}
			continue
		}
		n := bytes.IndexByte(b[i:], '\n')
		if n < 0 {
			p.appendToLine(b[i:])
			return len(b), false
		}
		p.appendToLine(b[i : i+n])
		if !p.finishLine() {
			return i + n, true
		}
		i += n + 1
	}
	return len(b), false
}

func (p *framingParser) appendToLine(b []byte) {
	if free := maxLineBytes - len(p.line); len(b) > free {
		b, p.truncated = b[:free], true
	}
	p.line = append(p.line, b...)
}

// finishData follows a body or a chunk.
func (p *framingParser) finishData() {
	if p.state == stateChunkData {
		p.state = stateChunkSize
		return
	}
	*p = framingParser{line: p.line[:0]}
}

// finishLine reads a complete line. It returns false at the end of an ambiguous head.
func (p *framingParser) finishLine() bool {
	line, truncated := strings.TrimSuffix(string(p.line), "\r"), p.truncated
	p.line, p.truncated = p.line[:0], false
	switch p.state {
	case stateChunkSize:
		p.parseChunkSize(line)
	case stateTrailers:
		if line == "" {
			p.state = stateBody
			p.finishData()
		}
	case stateHead:
		switch {
		case line != "" && !p.sawRequestLine:
			p.sawRequestLine, p.isHTTP10 = true, !truncated && strings.HasSuffix(line, " HTTP/1.0")
		case line != "":
			p.parseHeaderField(line, truncated)
		case p.sawRequestLine: // an empty line before a request is skipped
			return p.finishHead()
		}
	}
	return true
}

// parseChunkSize reads the line before a chunk.
func (p *framingParser) parseChunkSize(line string) {
	digits, _, _ := strings.Cut(line, ";")
	n, err := strconv.ParseInt(strings.TrimSpace(digits), 16, 62)
	switch {
	case err != nil || n < 0:
		p.state = statePassThrough
	case n == 0:
		p.state = stateTrailers
	default:
		p.state, p.remaining = stateChunkData, n+2
	}
}

// parseHeaderField notes what a field of a head says about the body.
func (p *framingParser) parseHeaderField(line string, truncated bool) {
	name, value, _ := strings.Cut(line, ":")
	value = strings.Trim(value, " \t")
	switch {
	case line[0] == ' ' || line[0] == '\t': // goes on with the field before: nobody needs it
		p.badField = true
	case strings.EqualFold(strings.TrimSpace(name), "Content-Length"):
		n, err := strconv.ParseUint(value, 10, 62)
		p.remaining = int64(n)
		p.contentLengths++
		p.badField = p.badField || truncated || err != nil
	case strings.EqualFold(strings.TrimSpace(name), "Transfer-Encoding"):
		p.transferEncodings++
		p.chunked = strings.EqualFold(value, "chunked")
		p.badField = p.badField || truncated
	}
}

func (p *framingParser) finishHead() bool {
	switch {
	case p.badField, p.contentLengths > 1, p.transferEncodings > 1, p.transferEncodings > 0 && (p.contentLengths > 0 || p.isHTTP10):
		return false
	case p.transferEncodings > 0 && !p.chunked:
		p.state = statePassThrough // 501
	case p.transferEncodings > 0:
		p.state = stateChunkSize
	case p.remaining > 0:
		p.state = stateBody
	default:
		p.state = stateBody
		p.finishData()
	}
	return true
}
