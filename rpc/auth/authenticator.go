package auth

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Config configures an Authenticator.
type Config struct {
	// Negotiator decides whether plaintext is accepted. It is nil if there is no cluster key, and
	// plaintext is then always accepted.
	Negotiator *trust.Negotiator
	// Tokens returns the current tokens, and a channel that is closed when they change.
	Tokens func() (*fsm.Tokens, <-chan struct{})
	// Age returns how long ago the tokens were last known to be up to date. After a start, it
	// exceeds any limit until the master has caught up.
	Age func() time.Duration
	// IsLeader reports whether this master is the leader.
	IsLeader func() bool
	// Replica is this master's copy of the state, which may be behind the leader's. If it is nil,
	// the state is assumed never to be behind, so no rejection waits for catching up.
	Replica Replica
	// JWTs is nil if this master accepts no JWTs.
	JWTs JWTs
	// Peers and Logouts spread the logouts of browsers to the other masters, and keep them across
	// restarts. Each may be nil.
	Peers   Peers
	Logouts LogoutStore
	Logger  *slog.Logger
	// Audit logs rejections, changes to the cluster, reads and logins. It defaults to Logger.
	Audit *slog.Logger
}

// Authenticator identifies the callers of one master, tracks their calls and writes the audit log.
// Close it after use.
type Authenticator struct {
	cfg  Config
	stop context.CancelFunc
	wg   sync.WaitGroup

	logouts *logoutList

	// rejectionLog and exposedTokenLog limit the rate of log lines about rejected calls, and about
	// tokens that were sent in plaintext. They are separate so that a flood of rejected calls
	// cannot keep exposed tokens out of the log.
	rejectionLog, exposedTokenLog logLimiter
	reads                         readTracker
	lastConfirmed                 atomic.Pointer[time.Time] // when a quorum last confirmed that this master is the leader

	mu        sync.Mutex
	openCalls map[*Call]struct{}
}

// New returns an Authenticator, and starts its background goroutine.
func New(cfg Config) *Authenticator {
	if cfg.Audit == nil {
		cfg.Audit = cfg.Logger
	}
	a := &Authenticator{cfg: cfg, rejectionLog: logLimiter{log: cfg.Audit}, exposedTokenLog: logLimiter{log: cfg.Logger}, openCalls: make(map[*Call]struct{})}
	a.logouts = newLogoutList(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	a.stop = cancel
	a.wg.Go(func() { a.watchTokens(ctx) })
	return a
}

// Close stops the background goroutine and the log timers.
func (a *Authenticator) Close() {
	a.stop()
	a.wg.Wait()
	a.rejectionLog.close()
	a.exposedTokenLog.close()
}

// maxTokensAge is how long a master that cannot catch up with a leader trusts the tokens that it
// has. After that they allow only reading the cluster's status, which an operator needs to diagnose
// the problem.
const maxTokensAge = 5 * time.Minute

// Identify returns the caller that presents s, or a *Rejection. Before it rejects a token based on
// the local state, it catches up with the leader. If that takes longer than catchUpTimeout, the
// rejection is temporary. The timeout is short because gRPC calls Identify while it blocks
// everything else on the connection.
func (a *Authenticator) Identify(s CallCredentials) (*Caller, error) {
	return a.IdentifyWithin(s, catchUpTimeout)
}

// IdentifyWithin is Identify with a custom timeout for catching up, which may be 0.
func (a *Authenticator) IdentifyWithin(s CallCredentials, limit time.Duration) (*Caller, error) {
	c, err := a.identify(s)
	if (err == nil || isProvisional(err)) && limit > 0 && s.Session != "" && !s.Forwarded {
		a.logouts.syncIfStale()
		c, err = a.identify(s)
	}
	if !isProvisional(err) {
		return c, err
	}
	if a.cfg.Replica != nil && a.cfg.Replica.AwaitsRestore() {
		return nil, errAwaitsRestore
	}
	if MayBeNewKey(err) && limit > 0 {
		a.fetchKeys(s, limit)
	}
	if err := a.catchUp(limit); err != nil {
		return nil, err
	}
	return a.identify(s)
}

// identify looks a caller up in the local state, without catching up.
func (a *Authenticator) identify(s CallCredentials) (*Caller, error) {
	if len(s.Authorization) == 0 && s.Who.Role != trust.Holder && s.Session == "" {
		return a.identifyWithoutToken(&s)
	}
	line, err := s.bearer()
	switch {
	case line != "" && !s.Secure:
		return nil, a.rejectExposedToken(line, s.Addr)
	case err != nil, line != "" && s.Who.Role != "" && !s.Forwarded:
		return nil, errTwoIdentities
	case line != "":
		return a.identifyByBearer(line, s)
	case s.Session != "":
		return a.identifyBySession(s)
	case s.Who.Role == trust.Holder:
		return a.identifyByID(s)
	}
	// A JWT is ignored if there are other credentials, because authenticating proxies add their
	// own.
	if jwt := s.jwt(); jwt != "" && (s.Who.Role == "" || s.Forwarded) {
		return a.identifyByJWT(jwt, s)
	}
	return a.identifyWithoutToken(&s)
}

// identifyWithoutToken identifies a caller that presents no token. It either has the cluster key or
// is anonymous.
func (a *Authenticator) identifyWithoutToken(s *CallCredentials) (*Caller, error) {
	switch {
	case s.Who.Role != "":
		return clusterKeyCaller, nil
	case a.cfg.Negotiator.AllowsPlaintext():
		return anonymousCaller, nil
	case len(s.Authorization) > 0:
		return nil, errUnknownAuthorization
	}
	return nil, errNoCredentials
}

// tokens returns this master's tokens, and whether they are too old to rely on. It reads the age
// first, because the master may catch up between the two reads.
func (a *Authenticator) tokens() (known *fsm.Tokens, outdated bool) {
	outdated = a.cfg.Age() > maxTokensAge
	known, _ = a.cfg.Tokens()
	return known, outdated
}

func (a *Authenticator) identifyByID(s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	t := known.WithID(s.Who.Token)
	if t == nil {
		return nil, a.rejectUnknownToken(known.RemovedWithID(s.Who.Token), nil, s.Who.Token)
	}
	return a.newTokenCaller(t, s, outdated, func(x fsm.TokenSecret) bool { return x.ID == s.Who.Token })
}

func (a *Authenticator) identifyByBearer(line string, s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	sum := trust.HashBearer(line)
	if t := known.WithSum(sum); t != nil {
		return a.newTokenCaller(t, s, outdated, func(x fsm.TokenSecret) bool { return x.Sum == sum })
	}
	token, err := trust.ParseToken(line)
	if err != nil {
		return nil, errCorruptToken
	}
	return nil, a.rejectUnknownToken(known.RemovedWithSum(sum), token, token.ID())
}

// rejectUnknownToken returns the rejection for a token that is not in this master's state. The
// state may be stale, so the rejection is marked as provisional: it is checked again after catching
// up with the leader. The rejection is final if the token is known to have been removed, or belongs
// to another cluster.
func (a *Authenticator) rejectUnknownToken(removed *fsm.RemovedToken, t *trust.Token, id trust.Pin) error {
	err := a.explainUnknownToken(removed, t, id)
	if g := a.cfg.Negotiator; removed != nil || (t != nil && g != nil && !g.Trusts(t.Cluster())) {
		return err
	}
	return provisionalError{err}
}

// newTokenCaller returns the Caller for a call that has presented a secret of the token t.
// isPresented tells which of the token's secrets that is.
//
// It rejects the call if its address is not on the token's allowlist, or if the secret belongs to a
// cluster key that is no longer trusted. The latter applies however the secret was sent. Expiry is
// not checked here, because the state machine removes expired tokens and secrets by its own clock.
func (a *Authenticator) newTokenCaller(t *fsm.Token, s CallCredentials, outdated bool, isPresented func(fsm.TokenSecret) bool) (*Caller, error) {
	if i := slices.IndexFunc(t.Secrets, isPresented); a.cfg.Negotiator != nil && (i < 0 || !a.cfg.Negotiator.Trusts(t.Secrets[i].ClusterKey)) {
		return nil, keyRemovedError(t)
	}
	return checkAllowlist(&Caller{Token: t, creds: s, outdated: outdated})
}

// checkAllowlist returns c, an authenticated caller, if its token is accepted from its address.
func checkAllowlist(c *Caller) (*Caller, error) {
	if t := c.Token; len(t.From) > 0 && !inPrefixes(c.creds.Addr, t.From) {
		return nil, provisionalError{addressNotAllowedError(t.Name, c.creds.Addr)}
	}
	return c, nil
}
