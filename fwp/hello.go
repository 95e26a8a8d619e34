package fwp

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	protocolVersion = 2
	// passwordIterations is how often clients hash their password.
	passwordIterations = 1000
	maxLabels          = 12
	maxLabelBytes      = 64 // bytes
	maxHostnameBytes   = 256
)

// helloMessage is what a client says of itself.
type helloMessage struct {
	Version  int      `json:"v"`
	Password string   `json:"pwdhash"`
	Hostname string   `json:"hostname"`
	WID      string   `json:"wid"` // of its process, if it fetches
	PID      int      `json:"pid"`
	Labels   []string `json:"labels"`
}

// greeting is what a client is greeted with. Some split it at blanks.
type greeting struct {
	Version    int    `json:"v"`
	Iterations int    `json:"i,omitempty"`
	Salt       string `json:"s,omitempty"`
}

// handshake reports whether the client has said who it is, and may come in.
func (c *conn) handshake() bool {
	g := greeting{Version: protocolVersion}
	if c.s.cfg.Passwords != nil {
		salt := make([]byte, 8)
		rand.Read(salt)
		g.Iterations, g.Salt = passwordIterations, hex.EncodeToString(salt)
	}
	b, err := json.Marshal(g)
	if err != nil || !c.writeReply(simpleReply("HI "+string(b))) {
		return false
	}
	_ = c.SetReadDeadline(time.Now().Add(helloTimeout))
	line, err := readLine(c.r, maxHelloBytes, new(atomic.Int64)) // takes no room from the lines of authenticated clients
	_ = c.SetReadDeadline(time.Time{})
	if err == nil {
		err = c.handleHello(string(line), g)
		if text := clientErrorText(err); text != "" {
			c.s.cfg.Callers.AuditRejection("HELLO", c.caller.addr, err)
		}
	}
	if text := clientErrorText(err); text != "" {
		c.writeReply(errorReply(text))
	}
	return err == nil
}

// handleHello reads a HELLO.
func (c *conn) handleHello(line string, g greeting) error {
	verb, arg, _ := strings.Cut(line, " ")
	if verb != "HELLO" {
		return clientError("the first command is HELLO")
	}
	if err := json.Unmarshal([]byte(arg), &c.hello); err != nil {
		return clientError("HELLO: " + err.Error())
	}
	if c.hello.WID != "" {
		c.hello.WID = workerName(c.hello.WID)
	}
	c.hello.Hostname = sanitizeText(c.hello.Hostname, maxHostnameBytes)
	labels := slices.DeleteFunc(c.hello.Labels, func(l string) bool { return l == "" })
	c.hello.Labels = nil
	for _, l := range labels[:min(len(labels), maxLabels)] {
		c.hello.Labels = append(c.hello.Labels, sanitizeText(l, maxLabelBytes))
	}
	return c.authenticate(g)
}

// authenticate finds out who the client is, by the password of which it has sent a hash. One with a certificate of
// the cluster's needs none.
func (c *conn) authenticate(g greeting) error {
	presented := auth.CallCredentials{Addr: c.RemoteAddr()}
	if t, secured := c.Conn.(*trust.Conn); secured {
		presented.Secure, presented.Who = true, t.Identity()
	}
	if c.s.cfg.Passwords != nil && presented.Who.Role == "" {
		password, err := matchPassword(c.s.cfg.Passwords(), c.hello, g)
		if err != nil {
			return err
		}
		if presented.Secure {
			presented.Authorization = []string{"Bearer " + password}
		}
	}
	who, err := c.s.cfg.Callers.Verify(presented, callTimeout) // the libraries do not retry
	if r, isRefusal := errors.AsType[*auth.Rejection](err); isRefusal {
		return clientError(r.Message)
	}
	c.caller.who = who
	return err
}

// authorize returns nil if the client may do what no call of the API looks at.
func (c *conn) authorize(role rights.Role, queue string) error {
	err := c.s.cfg.Callers.Authorize(c.caller.who, role, queue)
	if err == nil && !c.caller.who.May(role, queue) { // this master has just learned of the role, and reads need it
		err = c.call.Revalidate()
		c.caller.who = c.call.Caller()
	}
	return err
}

// errInvalidPassword begins as Faktory's does, for libraries that look at it.
var errInvalidPassword = clientError("Invalid password: put it in the URL, as in tcp://:PASSWORD@HOST:PORT or tcp+tls://:TOKEN@HOST:PORT, and in every master's --fwp-password-file")

// matchPassword returns the password that gives a HELLO's hash. Version 1 of the protocol hashes once, and
// a library that names no version may do either.
func matchPassword(passwords []string, h helloMessage, g greeting) (string, error) {
	proof, err := hex.DecodeString(h.Password)
	if err != nil || len(proof) != sha256.Size {
		return "", errInvalidPassword
	}
	for _, p := range passwords {
		sum := sha256.Sum256([]byte(p + g.Salt))
		if h.Version < protocolVersion && subtle.ConstantTimeCompare(sum[:], proof) == 1 {
			return p, nil
		}
		for range g.Iterations - 1 {
			sum = sha256.Sum256(sum[:])
		}
		if subtle.ConstantTimeCompare(sum[:], proof) == 1 {
			return p, nil
		}
	}
	return "", errInvalidPassword
}

// caller makes calls of the API.
type caller struct {
	who  *auth.Caller
	addr string
}

// token returns the number of the caller's token, 0 without one.
func (c caller) token() uint64 {
	if c.who.Token == nil {
		return 0
	}
	return c.who.Token.Number
}

// scope returns the part of the state in which the caller has a role.
func (c caller) scope(role rights.Role) stateview.Scope { return stateview.For(c.who, role) }

func (c caller) context(ctx context.Context) context.Context { return auth.NewContext(ctx, c.who) }
