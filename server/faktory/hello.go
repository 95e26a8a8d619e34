package faktory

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
	// passwordIterations is the number of times that a client hashes its password.
	passwordIterations = 1000
	maxLabels          = 12
	maxLabelBytes      = 64
	maxHostnameBytes   = 256
)

// helloMessage is the argument of HELLO, in which a client describes itself.
type helloMessage struct {
	Version  int      `json:"v"`
	Password string   `json:"pwdhash"`
	Hostname string   `json:"hostname"`
	WID      string   `json:"wid"` // the id of the worker process; empty for a producer
	PID      int      `json:"pid"`
	Labels   []string `json:"labels"`
}

// greeting is the argument of HI, the server's first line. Its JSON must contain no spaces, because
// some clients split the line at them.
type greeting struct {
	Version    int    `json:"v"`
	Iterations int    `json:"i,omitempty"`
	Salt       string `json:"s,omitempty"`
}

// handshake sends HI, reads HELLO, and reports whether the client is authenticated.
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
	// a separate counter, so that a HELLO does not use the memory budget of authenticated clients
	line, err := readLine(c.r, maxHelloBytes, new(atomic.Int64))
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

// handleHello parses and sanitizes a HELLO line, and authenticates the client.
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

// authenticate identifies the client by the password whose hash it has sent. A client with a
// certificate of the cluster needs no password.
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
	// If this master lags behind the leader, Verify waits for up to callTimeout before it rejects a
	// token, because Faktory's client libraries do not retry a rejected HELLO.
	who, err := c.s.cfg.Callers.Verify(presented, callTimeout)
	if r, isRefusal := errors.AsType[*auth.Rejection](err); isRefusal {
		return clientError(r.Message)
	}
	c.caller.who = who
	return err
}

// authorize returns nil if the client has a role on a queue. Commands use it for permissions that
// no API call checks on their behalf.
func (c *conn) authorize(role rights.Role, queue string) error {
	err := c.s.cfg.Callers.Authorize(c.caller.who, role, queue)
	// The client has the role, but the cached caller predates it. Refresh the caller, because reads
	// are filtered by the cached roles.
	if err == nil && !c.caller.who.May(role, queue) {
		err = c.call.Revalidate()
		c.caller.who = c.call.Caller()
	}
	return err
}

// errInvalidPassword starts with the same words as Faktory's error, because some libraries match
// them.
var errInvalidPassword = clientError("Invalid password: put it in the URL, as in tcp://:PASSWORD@HOST:PORT or tcp+tls://:TOKEN@HOST:PORT, and in every master's --fwp-password-file")

// matchPassword returns the password whose hash is in a HELLO. Version 1 of the protocol hashes
// only once, and a library that specifies no version may use either scheme.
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

// caller is the identity and remote address with which a connection makes API calls.
type caller struct {
	who  *auth.Caller
	addr string
}

// token returns the number of the caller's token, or 0 if it has no token.
func (c caller) token() uint64 {
	if c.who.Token == nil {
		return 0
	}
	return c.who.Token.Number
}

// scope returns the part of the state in which the caller has a role.
func (c caller) scope(role rights.Role) stateview.Scope { return stateview.For(c.who, role) }

func (c caller) context(ctx context.Context) context.Context { return auth.NewContext(ctx, c.who) }
