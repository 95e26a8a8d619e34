package auth

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// SessionCookie returns the name of the cookie that holds a browser's session for a cluster.
// Browsers send a cookie with the __Host- prefix only over TLS and only to the host that set it.
// They send it to all of that host's ports, which may belong to several clusters, so the name
// includes the cluster.
func SessionCookie(cluster string) string { return "__Host-taskraft-" + cluster }

// PassHeader is the header by which a master tells another master who sent a request that it
// forwards. Its value, a pass, is the encrypted id of the caller's token secret (see Caller.Pass).
// It is needed if the caller authenticated with a token, but sent no bearer token that could be
// forwarded.
const PassHeader = "Taskraft-Pass"

// UIHeader marks the requests of taskraft ui, a proxy through which a browser sees the dashboard
// without a session.
const UIHeader = "Taskraft-Ui"

// sessionTTL is how long a browser stays logged in.
const sessionTTL = 12 * time.Hour

// The purposes for which a session is encrypted: as a browser's cookie, and as the value of
// PassHeader, which identifies the caller of a request that one master forwards to another. They
// differ so that neither can be used as the other.
const (
	sessionPurpose         = "session 1"
	forwardedCallerPurpose = "pass 1"
)

// session records who has logged in, and until when. Masters store only the sessions that were
// logged out. They encrypt sessions with the cluster key, so that every master can read the
// sessions that the others have issued.
type session struct {
	usesClusterKey bool      // logged in with the cluster key instead of a token
	token          trust.Pin // the id of the token's secret
	// expiry is when the session ends. It is unused if the session identifies the caller of a
	// forwarded request, because it then lasts as long as that request.
	expiry time.Time
	// id is random, so that a logout ends only one of a token's sessions. It is zero in a pass, and
	// after a single sign-on, which has a secret of its own.
	id sessionID
}

type sessionID [8]byte

// newSession returns a session without an id for c, which expires at end.
func newSession(c *Caller, end time.Time) session {
	return session{usesClusterKey: c.Token == nil, token: c.secretID(), expiry: end}
}

func (s session) isExpired() bool { return time.Now().After(s.expiry) }

func (s session) encrypt(p *trust.Credentials, purpose string) (string, error) {
	return p.Encrypt(purpose, s.append(nil))
}

// An encoded session has its kind, the id of its token's secret, its expiry, and then its id if the
// kind has sessionHasID set. A master that knows no logouts rejects the longer form.
const (
	tokenSessionKind      = 't'
	clusterKeySessionKind = 'k'
	sessionHasID          = 0x80

	minSessionBytes = 1 + len(trust.Pin{}) + 8
)

func (s session) append(b []byte) []byte {
	kind := byte(tokenSessionKind)
	if s.usesClusterKey {
		kind = clusterKeySessionKind
	}
	var id []byte
	if s.id != (sessionID{}) {
		kind |= sessionHasID
		id = s.id[:]
	}
	b = append(b, kind)
	b = append(b, s.token[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.expiry.Unix()))
	return append(b, id...)
}

func decryptSession(p *trust.Credentials, purpose, encrypted string) (session, error) {
	b, err := p.Decrypt(purpose, encrypted)
	if err != nil {
		return session{}, err
	}
	s, rest, ok := parseSession(b)
	if !ok || len(rest) > 0 {
		return session{}, errors.New("the session has the wrong length")
	}
	return s, nil
}

// parseSession decodes the output of session.append at the start of b, and returns the bytes after
// it. ok is false if b is too short.
func parseSession(b []byte) (s session, rest []byte, ok bool) {
	if len(b) < minSessionBytes {
		return session{}, nil, false
	}
	const tokenEnd = minSessionBytes - 8
	s = session{
		usesClusterKey: b[0]&^sessionHasID == clusterKeySessionKind, token: trust.Pin(b[1:tokenEnd]),
		expiry: time.Unix(int64(binary.BigEndian.Uint64(b[tokenEnd:])), 0),
	}
	rest = b[minSessionBytes:]
	if b[0]&sessionHasID == 0 {
		return s, rest, true
	}
	if len(rest) < len(s.id) {
		return session{}, nil, false
	}
	s.id = sessionID(rest)
	return s, rest[len(s.id):], true
}

// Pass returns an encrypted value that identifies the caller's token to another master. A master
// sends it in PassHeader when it forwards the caller's request. The receiving master looks the
// token up itself.
func (c *Caller) Pass(p *trust.Credentials) (string, error) {
	return newSession(c, time.Time{}).encrypt(p, forwardedCallerPurpose)
}

// HasBrowserSession reports whether the caller authenticated with a browser's session.
func (c *Caller) HasBrowserSession() bool { return c.creds.Session != "" && !c.creds.Forwarded }

// secretID returns the id of the secret with which a token's caller authenticated.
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

// identifyBySession identifies a caller by an encrypted session, which comes from a browser's
// cookie or from the PassHeader of a forwarded request. The session is valid only while its token
// is in the state, while the cluster key that encrypted it is still in use, and until a logout.
func (a *Authenticator) identifyBySession(s CallCredentials) (*Caller, error) {
	purpose := sessionPurpose
	if s.Forwarded {
		purpose = forwardedCallerPurpose
	}
	in, err := decryptSession(a.cfg.Negotiator.Credentials, purpose, s.Session)
	if err != nil || (!s.Forwarded && in.isExpired()) {
		return nil, errSessionExpired
	}
	if !s.Forwarded && a.logouts.contains(in) {
		return nil, errLoggedOut
	}
	if in.usesClusterKey && !s.Forwarded {
		return &Caller{creds: s}, nil
	}
	s.Who = trust.Identity{Role: trust.Holder, Token: in.token}
	return a.identifyByID(s)
}
