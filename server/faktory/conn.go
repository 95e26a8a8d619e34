package faktory

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/auth"
)

// conn is a client connection.
type conn struct {
	net.Conn
	s            *Server
	r            *bufio.Reader
	call         *auth.Call // tracks the client's token until it expires or is revoked; nil without a token
	caller       caller
	hello        helloMessage
	commandCount int
	// process is the worker process that the connection belongs to. It is nil until the client has
	// sent a process id in HELLO, or a FETCH.
	process *workerProcess
}

func newConn(s *Server, c net.Conn) *conn {
	return &conn{Conn: c, s: s, r: bufio.NewReader(c), caller: caller{addr: c.RemoteAddr().String()}}
}

// commandHandler executes one command. arg is the rest of the line after the verb.
type commandHandler func(c *conn, ctx context.Context, arg string) (reply, error)

var commandHandlers = map[string]commandHandler{
	"PUSH": (*conn).push, "PUSHB": (*conn).pushBatch,
	"ACK": (*conn).ack, "FAIL": (*conn).fail, "BEAT": (*conn).beat,
	"INFO": (*conn).info, "MUTATE": (*conn).mutate, "FLUSH": (*conn).flush, "QUEUE": (*conn).queue,

	"BATCH": unsupportedCommand("BATCH is not supported: Taskraft has batches in its own API, see taskraft batch"),
	"TRACK": unsupportedCommand("TRACK is not supported: Taskraft reports progress in its own API, see taskraft task logs"),
}

func unsupportedCommand(message string) commandHandler {
	return func(*conn, context.Context, string) (reply, error) { return nil, clientError(message) }
}

// serve executes the client's commands until either side closes the connection, or the client's
// token expires or is revoked.
func (c *conn) serve(ctx context.Context) {
	if c.caller.who.Token != nil {
		var err error
		if ctx, c.call, err = c.s.cfg.Callers.Begin(ctx, c.caller.who); err != nil {
			c.writeReply(c.replyForError(err))
			return
		}
		defer c.call.End()
	}
	if c.hello.WID != "" {
		c.process = c.s.acquireProcess(c)
	}
	defer func() {
		if c.process != nil {
			c.s.releaseProcess(c.process)
		}
	}()
	defer context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })()
	defer func() {
		if rejection, revoked := errors.AsType[*auth.Rejection](context.Cause(ctx)); revoked {
			c.writeReply(errorReply(rejection.Message))
		}
	}()
	for more := c.writeReply(okReply); more && ctx.Err() == nil; {
		if _, err := c.r.Peek(1); err != nil {
			return
		}
		_ = c.SetReadDeadline(time.Now().Add(lineTimeout))
		line, err := readLine(c.r, maxLineBytes, &c.s.bufferedBytes)
		if err != nil {
			if text := clientErrorText(err); text != "" {
				c.writeReply(errorReply(text)) // the rest of the line stays unread, so the connection must close
			}
			return
		}
		_ = c.SetReadDeadline(time.Time{})
		c.s.commandCount.Add(1)
		size := int64(len(line))
		// Count the line against the memory budget until the reply is sent, because the command
		// uses at least that much memory.
		c.s.bufferedBytes.Add(size)
		more = c.execute(ctx, string(line))
		c.s.bufferedBytes.Add(-size)
	}
}

// execute runs the command in one line and writes the reply. It returns false if the connection
// should be closed.
func (c *conn) execute(ctx context.Context, line string) bool {
	verb, arg, _ := strings.Cut(line, " ")
	if c.call != nil {
		if err := c.call.Revalidate(); err != nil {
			return c.writeReply(c.replyForError(err)) && auth.IsTemporary(err)
		}
		c.caller.who = c.call.Caller()
	}
	if verb != "END" {
		c.commandCount++
		if c.commandCount == 2 && c.process != nil {
			c.process.reusesConns.Store(true)
		}
	}
	switch verb {
	case "BEAT", "FETCH", "QUEUE":
		if len(arg) > maxNameListBytes {
			return c.writeReply(errorReply(fmt.Sprintf("%s: got %d bytes, want at most %d", verb, len(arg), maxNameListBytes)))
		}
	}
	switch verb {
	case "END":
		c.writeReply(okReply)
		return false
	case "FETCH":
		return c.fetch(ctx, strings.Fields(arg))
	}
	handler := commandHandlers[verb]
	if handler == nil {
		return c.writeReply(errorReply("unknown command " + sanitizeText(verb, maxKindBytes)))
	}
	r, err := handler(c, ctx, arg)
	if err != nil {
		r = c.replyForError(err)
	}
	return c.writeReply(r)
}

// replyForError converts the error of a command to an error reply.
func (c *conn) replyForError(err error) reply {
	text := clientErrorText(err)
	if r, isRefusal := errors.AsType[*auth.Rejection](err); isRefusal {
		text = r.Message
	} else if text == "" {
		text = err.Error()
	}
	return errorReply(text)
}

// writeReply sends a reply, and reports whether the write succeeded.
func (c *conn) writeReply(r reply) bool {
	_ = c.SetWriteDeadline(time.Now().Add(lineTimeout))
	_, err := c.Write(r)
	return err == nil
}

// watchDisconnect returns a context that is cancelled if the client stops waiting for its reply, by
// sending END or by closing the connection. The caller must call stop before it reads from the
// connection again. stop reports whether the client has disconnected.
func (c *conn) watchDisconnect(ctx context.Context) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan bool, 1)
	go func() {
		peeked, err := c.r.Peek(len("END"))
		disconnected := string(peeked) == "END" || (err != nil && !errors.Is(err, os.ErrDeadlineExceeded))
		if disconnected {
			cancel()
		}
		result <- disconnected
	}()
	return ctx, func() bool {
		defer cancel()
		_ = c.SetReadDeadline(time.Unix(1, 0))
		disconnected := <-result
		_ = c.SetReadDeadline(time.Time{})
		return disconnected
	}
}
