package fwp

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

// conn is one connection.
type conn struct {
	net.Conn
	s        *Server
	r        *bufio.Reader
	call     *auth.Call // lasts as long as the token; nil without one
	caller   caller
	hello    hello
	commands int
	process  *process // nil: it has no wid, and has not fetched
}

func newConn(s *Server, c net.Conn) *conn {
	return &conn{Conn: c, s: s, r: bufio.NewReader(c), caller: caller{addr: c.RemoteAddr().String()}}
}

// command carries one out. Its argument is the rest of the line.
type command func(c *conn, ctx context.Context, arg string) (reply, error)

var commands = map[string]command{
	"PUSH": (*conn).push, "PUSHB": (*conn).pushAll,
	"ACK": (*conn).ack, "FAIL": (*conn).fail, "BEAT": (*conn).beat,
	"INFO": (*conn).info, "MUTATE": (*conn).mutate, "FLUSH": (*conn).flush, "QUEUE": (*conn).queue,

	"BATCH": never("BATCH is not supported: Taskraft has batches in its own API, see taskraft batch"),
	"TRACK": never("TRACK is not supported: Taskraft reports progress in its own API, see taskraft task logs"),
}

func never(why string) command {
	return func(*conn, context.Context, string) (reply, error) { return nil, refused(why) }
}

// run answers the client's commands until either side ends, or its token does.
func (c *conn) run(ctx context.Context) {
	if c.caller.who.Token != nil {
		var err error
		if ctx, c.call, err = c.s.cfg.Callers.Begin(ctx, c.caller.who); err != nil {
			c.answer(c.refusal(err))
			return
		}
		defer c.call.End()
	}
	if c.hello.WID != "" {
		c.process = c.s.join(c)
	}
	defer func() {
		if c.process != nil {
			c.s.leave(c.process)
		}
	}()
	defer context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })()
	defer func() {
		if why, revoked := errors.AsType[*auth.Rejection](context.Cause(ctx)); revoked {
			c.answer(failure(why.Message))
		}
	}()
	for more := c.answer(ok); more && ctx.Err() == nil; {
		if _, err := c.r.Peek(1); err != nil {
			return
		}
		_ = c.SetReadDeadline(time.Now().Add(lineWithin))
		line, err := readLine(c.r, maxLine, &c.s.reading)
		if err != nil {
			if text := refusalOf(err); text != "" {
				c.answer(failure(text)) // the rest of the line is not read
			}
			return
		}
		_ = c.SetReadDeadline(time.Time{})
		c.s.commands.Add(1)
		size := int64(len(line))
		c.s.reading.Add(size) // it takes at least that much until it is answered
		more = c.carryOut(ctx, string(line))
		c.s.reading.Add(-size)
	}
}

// carryOut answers one line. It returns false if that was the last.
func (c *conn) carryOut(ctx context.Context, line string) bool {
	verb, arg, _ := strings.Cut(line, " ")
	if c.call != nil {
		if err := c.call.Revalidate(); err != nil {
			return c.answer(c.refusal(err)) && auth.IsTemporary(err)
		}
		c.caller.who = c.call.Caller()
	}
	if verb != "END" {
		if c.commands++; c.commands == 2 && c.process != nil {
			c.process.reuses.Store(true)
		}
	}
	switch verb {
	case "BEAT", "FETCH", "QUEUE":
		if len(arg) > maxNames {
			return c.answer(failure(fmt.Sprintf("%s: got %d bytes, want at most %d", verb, len(arg), maxNames)))
		}
	}
	switch verb {
	case "END":
		c.answer(ok)
		return false
	case "FETCH":
		return c.fetch(ctx, strings.Fields(arg))
	}
	do := commands[verb]
	if do == nil {
		return c.answer(failure("unknown command " + shown(verb, maxKind)))
	}
	r, err := do(c, ctx, arg)
	if err != nil {
		r = c.refusal(err)
	}
	return c.answer(r)
}

// refusal says why a command was not carried out.
func (c *conn) refusal(err error) reply {
	text := refusalOf(err)
	if r, isRefusal := errors.AsType[*auth.Rejection](err); isRefusal {
		text = r.Message
	} else if text == "" {
		text = err.Error()
	}
	return failure(text)
}

func (c *conn) answer(r reply) bool {
	_ = c.SetWriteDeadline(time.Now().Add(lineWithin))
	_, err := c.Write(r)
	return err == nil
}

// attended returns a context that ends when the client does not wait for its answer any more: it says nothing
// meanwhile, but END, or hangs up. The caller calls stop before it reads again, which reports whether that
// has happened.
func (c *conn) attended(ctx context.Context) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	left := make(chan bool, 1)
	go func() {
		said, err := c.r.Peek(len("END"))
		gone := string(said) == "END" || err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
		if gone {
			cancel()
		}
		left <- gone
	}()
	return ctx, func() bool {
		defer cancel()
		_ = c.SetReadDeadline(time.Unix(1, 0))
		gone := <-left
		_ = c.SetReadDeadline(time.Time{})
		return gone
	}
}
