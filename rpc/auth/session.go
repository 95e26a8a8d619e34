package auth

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// SessionCookie returns the name of the cookie with a browser's session in a cluster. Browsers send
// one with this prefix only over TLS and to the host that has set it, but to all ports there, which
// may belong to several clusters.
func SessionCookie(cluster string) string { return "__Host-taskraft-" + cluster }

// PassHeader is in what a master passes on for the holder of a token who has sent no bearer.
const PassHeader = "Taskraft-Pass"

// UIHeader is in requests of taskraft ui, through which a browser sees the dashboard without a session.
const UIHeader = "Taskraft-Ui"

// sessionTTL is how long a browser stays logged in.
const sessionTTL = 12 * time.Hour

// What a session is encrypted for: what browsers have is no pass among masters, nor the other way round.
const (
	sessionPurpose = "session 1"
	passPurpose    = "pass 1"
)

// session is a login: who it was, until when. Masters keep none. They encrypt it with the cluster
// key, so each of them reads what the others have written.
type session struct {
	root   bool      // the cluster key has logged in, and no token
	token  trust.Pin // names the secret that has
	expiry time.Time // of a pass, nothing: it lasts as long as the request
}

// newSession is that of a caller who begins one now.
func newSession(c *Caller, end time.Time) session { return session{c.Token == nil, c.secretID(), end} }

func (s session) encrypt(p *trust.Credentials, purpose string) (string, error) {
	return p.Encrypt(purpose, s.append(nil))
}

func (s session) append(b []byte) []byte {
	kind := byte(tokenSessionKind)
	if s.root {
		kind = rootSessionKind
	}
	return binary.BigEndian.AppendUint64(append(append(b, kind), s.token[:]...), uint64(s.expiry.Unix()))
}

const (
	tokenSessionKind = 't'
	rootSessionKind  = 'k'

	sessionBytes = 1 + len(trust.Pin{}) + 8
)

func decryptSession(p *trust.Credentials, purpose, encrypted string) (s session, err error) {
	b, err := p.Decrypt(purpose, encrypted)
	if err != nil {
		return s, err
	}
	if len(b) != sessionBytes {
		return s, errors.New("a session of another length")
	}
	return parseSession(b), nil
}

// parseSession reads what append has written.
func parseSession(b []byte) session {
	end := sessionBytes - 8
	return session{b[0] == rootSessionKind, trust.Pin(b[1:end]), time.Unix(int64(binary.BigEndian.Uint64(b[end:])), 0)}
}

// Pass returns what a master sends in PassHeader for the holder of a token. The other one looks the
// token up by itself.
func (c *Caller) Pass(p *trust.Credentials) (string, error) {
	return newSession(c, time.Time{}).encrypt(p, passPurpose)
}

// HasBrowserSession reports whether a browser's session has let the caller in.
func (c *Caller) HasBrowserSession() bool { return c.creds.Session != "" && !c.creds.Forwarded }

// secretID names the secret that a token's holder has shown.
func (c *Caller) secretID() trust.Pin {
	if line := c.Bearer(); line != "" {
		sum := trust.HashBearer(line)
		for _, x := range c.Token.Secrets {
			if x.Sum == sum {
				return x.ID
			}
		}
	}
	return c.creds.Who.Token
}

var errSessionExpired = &Rejection{Reason: reason.TokenRefused, Message: "the session has expired: log in again"}

// identifyBySession returns who has logged in. The table decides what became of a token since, and the party
// what became of the cluster key.
func (a *Authenticator) identifyBySession(s CallCredentials) (*Caller, error) {
	purpose := sessionPurpose
	if s.Forwarded {
		purpose = passPurpose
	}
	in, err := decryptSession(a.cfg.Negotiator.Credentials, purpose, s.Session)
	if err != nil || !s.Forwarded && time.Now().After(in.expiry) {
		return nil, errSessionExpired
	}
	if in.root && !s.Forwarded {
		return &Caller{creds: s}, nil
	}
	s.Who = trust.Identity{Role: trust.Holder, Token: in.token}
	return a.identifyByID(s)
}
