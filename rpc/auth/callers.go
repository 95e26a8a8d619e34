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

// Config is what Callers needs.
type Config struct {
	// Negotiator says whether plain text is spoken; nil: always, as there is no cluster key.
	Negotiator *trust.Negotiator
	// Tokens returns the present tokens, and a channel that is closed when they change.
	Tokens func() (*fsm.Tokens, <-chan struct{})
	// Age returns how long ago the tokens were last known to be up to date. After a start, that is
	// longer than any limit until the master has caught up.
	Age func() time.Duration
	// IsLeader reports whether this master leads.
	IsLeader func() bool
	// Replica is this master's, which may be behind the leader's; nil: it never is.
	Replica Replica
	// JWTs is nil if this master accepts none.
	JWTs   JWTs
	Logger *slog.Logger
	// Audit has who was refused, and who did and read what; default: Logger.
	Audit *slog.Logger
}

// Authenticator tells the callers of one master apart. Close it after use.
type Authenticator struct {
	cfg  Config
	stop context.CancelFunc
	wg   sync.WaitGroup

	// rejections and exposures are apart, so that no stranger keeps the latter out of the log.
	rejections, exposures logLimiter
	reads                 readTracker
	lastConfirmed         atomic.Pointer[time.Time] // when a majority last confirmed that this master leads

	mu        sync.Mutex
	openCalls map[*Call]struct{}
}

// New returns the callers of a master.
func New(cfg Config) *Authenticator {
	if cfg.Audit == nil {
		cfg.Audit = cfg.Logger
	}
	a := &Authenticator{cfg: cfg, rejections: logLimiter{log: cfg.Audit}, exposures: logLimiter{log: cfg.Logger}, openCalls: make(map[*Call]struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	a.stop = cancel
	a.wg.Go(func() { a.watchTokens(ctx) })
	return a
}

// Close ends what New has begun.
func (a *Authenticator) Close() {
	a.stop()
	a.wg.Wait()
	a.rejections.close()
	a.exposures.close()
}

// maxTokensAge is for how long a master that cannot catch up with a leader believes the tokens that it
// knows. Then they allow only the cluster's status, which an operator needs to find out what is wrong.
const maxTokensAge = 5 * time.Minute

// Identify returns who makes a call, or a *Refusal. Before it rejects a token on the evidence of
// its own table, it catches up with the leader; if it cannot within a moment, the refusal is temporary.
// The moment is short because gRPC asks while it holds up everything else on the connection.
func (a *Authenticator) Identify(s CallCredentials) (*Caller, error) {
	return a.IdentifyWithin(s, catchUpTimeout)
}

// IdentifyWithin is Identify with its own limit for catching up, which may be 0.
func (a *Authenticator) IdentifyWithin(s CallCredentials, limit time.Duration) (*Caller, error) {
	c, err := a.identify(s)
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

// identify looks a caller up in the table as it is.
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
	// Beside other credentials a JWT is ignored, because authenticating proxies add their own.
	if jwt := s.jwt(); jwt != "" && (s.Who.Role == "" || s.Forwarded) {
		return a.identifyByJWT(jwt, s)
	}
	return a.identifyWithoutToken(&s)
}

// identifyWithoutToken returns who shows no token.
func (a *Authenticator) identifyWithoutToken(s *CallCredentials) (*Caller, error) {
	switch {
	case s.Who.Role != "":
		return clusterKeyCaller, nil
	case a.cfg.Negotiator.AllowsPlaintext():
		return anonymousCaller, nil
	}
	return nil, errNoCredentials
}

// tokens returns this master's tokens, and whether they are too old to rely on. It reads the age
// first: the master may catch up in between.
func (a *Authenticator) tokens() (known *fsm.Tokens, outdated bool) {
	outdated = a.cfg.Age() > maxTokensAge
	known, _ = a.cfg.Tokens()
	return known, outdated
}

func (a *Authenticator) identifyByID(s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	t := known.WithID(s.Who.Token)
	if t == nil {
		return nil, a.missingTokenError(known.RemovedWithID(s.Who.Token), nil, s.Who.Token)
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
	return nil, a.missingTokenError(known.RemovedWithSum(sum), token, token.ID())
}

// missingTokenError rejects a token that is not in the table. That is certain only for one that was revoked,
// or that belongs to another cluster.
func (a *Authenticator) missingTokenError(removed *fsm.RemovedToken, t *trust.Token, id trust.Pin) error {
	err := a.unknownTokenError(removed, t, id)
	if g := a.cfg.Negotiator; removed != nil || t != nil && g != nil && !g.Trusts(t.Cluster()) {
		return err
	}
	return provisionalError{err}
}

// newTokenCaller returns the holder of a token, if it is taken from there. The table removes tokens and
// secrets that have expired: its clock counts, and not this master's. A secret ends with the cluster
// key that it is for, whoever sends it.
func (a *Authenticator) newTokenCaller(t *fsm.Token, s CallCredentials, outdated bool, isPresented func(fsm.TokenSecret) bool) (*Caller, error) {
	if i := slices.IndexFunc(t.Secrets, isPresented); a.cfg.Negotiator != nil && (i < 0 || !a.cfg.Negotiator.Trusts(t.Secrets[i].ClusterKey)) {
		return nil, keyRemovedError(t)
	}
	return checkAllowlist(&Caller{Token: t, creds: s, outdated: outdated})
}

// checkAllowlist returns a caller that has proved its token, if the token is accepted from its address.
func checkAllowlist(c *Caller) (*Caller, error) {
	if t := c.Token; len(t.From) > 0 && !inPrefixes(c.creds.Addr, t.From) {
		return nil, provisionalError{addressNotAllowedError(t.Name, c.creds.Addr)}
	}
	return c, nil
}
