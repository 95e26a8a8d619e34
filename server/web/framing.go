package web

import (
	"bytes"
	"errors"
	"net"
	"strconv"
	"strings"
)

// errAmbiguousFraming is the read error that closes a connection. net/http responds to such an
// error with 400.
var errAmbiguousFraming = errors.New("the end of the request is ambiguous")

// framingConn is a connection that rejects requests whose length is ambiguous, to prevent request
// smuggling. If a proxy and a master disagree on where a request ends, one client can inject bytes
// into another client's request (RFC 9112, 11.2). net/http would accept some of these requests, and
// hides the ambiguity from handlers.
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
	c.err = errAmbiguousFraming // earlier requests are still served
	if valid == 0 {
		return 0, c.err
	}
	return valid, nil
}

// framingState is the part of a request that the parser is reading.
type framingState int

const (
	stateHead      framingState = iota // reading the request line and header fields
	stateBody                          // reading a body that has a Content-Length
	stateChunkSize                     // reading the line with the size of a chunk
	stateChunkData                     // reading a chunk and the CRLF after it
	stateTrailers                      // reading the trailer fields after the last chunk
	// statePassThrough means that the parser has stopped, either because net/http will reject the
	// request, or because the connection no longer carries HTTP.
	statePassThrough
)

// maxLineBytes is how much of a line the parser stores. It is enough for every field that affects
// framing.
const maxLineBytes = 256

// framingParser tracks where the HTTP/1 requests on a connection start and end.
type framingParser struct {
	state             framingState
	line              []byte // the part of the current line that has been read
	truncated         bool   // the current line is longer than maxLineBytes
	remaining         int64  // bytes left in the body or chunk
	sawRequestLine    bool   // the request line has been read
	isHTTP10          bool   // the request is HTTP/1.0
	contentLengths    int
	transferEncodings int
	chunked           bool
	badField          bool
}

// feed parses the next bytes of the connection. If b completes an ambiguous request head, it
// returns the number of bytes before that head's final newline, and true. Otherwise it returns
// len(b) and false.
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

// finishData moves on to the next chunk after a chunk, and otherwise resets the parser for the next
// request.
func (p *framingParser) finishData() {
	if p.state == stateChunkData {
		p.state = stateChunkSize
		return
	}
	*p = framingParser{line: p.line[:0]}
}

// finishLine handles a complete line. It returns false if the line ends an ambiguous request head.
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
			p.sawRequestLine = true
			p.isHTTP10 = !truncated && strings.HasSuffix(line, " HTTP/1.0")
		case line != "":
			p.parseHeaderField(line, truncated)
		case p.sawRequestLine: // an empty line ends the head, but is skipped before the request line
			return p.finishHead()
		}
	}
	return true
}

// parseChunkSize handles the line before a chunk.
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

// parseHeaderField records how a header field affects the length of the body.
func (p *framingParser) parseHeaderField(line string, truncated bool) {
	name, value, _ := strings.Cut(line, ":")
	value = strings.Trim(value, " \t")
	switch {
	case line[0] == ' ' || line[0] == '\t': // reject obsolete line folding, which no client needs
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

// finishHead selects the state for the body, and returns false if the head is ambiguous.
func (p *framingParser) finishHead() bool {
	switch {
	case p.badField, p.contentLengths > 1, p.transferEncodings > 1, p.transferEncodings > 0 && (p.contentLengths > 0 || p.isHTTP10):
		return false
	case p.transferEncodings > 0 && !p.chunked:
		// Stop parsing, because net/http rejects any transfer encoding other than chunked with
		// status 501.
		p.state = statePassThrough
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
