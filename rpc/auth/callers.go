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

	// refused and exposures are apart, so that no stranger keeps the latter out of the log.
	refused, exposures refusals
	reads              reads
	confirmed          atomic.Pointer[time.Time] // when a majority last confirmed that this master leads

	mu   sync.Mutex
	open map[*Call]struct{}
}

// New returns the callers of a master.
func New(cfg Config) *Authenticator {
	if cfg.Audit == nil {
		cfg.Audit = cfg.Logger
	}
	a := &Authenticator{cfg: cfg, refused: refusals{log: cfg.Audit}, exposures: refusals{log: cfg.Logger}, open: make(map[*Call]struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	a.stop = cancel
	a.wg.Go(func() { a.follow(ctx) })
	return a
}

// Close ends what New has begun.
func (a *Authenticator) Close() {
	a.stop()
	a.wg.Wait()
	a.refused.close()
	a.exposures.close()
}

// maxAge is for how long a master that cannot catch up with a leader believes the tokens that it
// knows. Then they allow only the cluster's status, which an operator needs to find out what is wrong.
const maxAge = 5 * time.Minute

// Identify returns who makes a call, or a *Refusal. Before it rejects a token on the evidence of
// its own table, it catches up with the leader; if it cannot within a moment, the refusal is temporary.
// The moment is short because gRPC asks while it holds up everything else on the connection.
func (a *Authenticator) Identify(s CallCredentials) (*Caller, error) {
	return a.IdentifyWithin(s, catchUpWithin)
}

// IdentifyWithin is Identify with its own limit for catching up, which may be 0.
func (a *Authenticator) IdentifyWithin(s CallCredentials, limit time.Duration) (*Caller, error) {
	c, err := a.identify(s)
	if !provisional(err) {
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
		return a.unnamed(&s)
	}
	line, err := s.bearer()
	switch {
	case line != "" && !s.Secure:
		return nil, a.exposed(line, s.Addr)
	case err != nil, line != "" && s.Who.Role != "" && !s.Forwarded:
		return nil, errTwoIdentities
	case line != "":
		return a.bySum(line, s)
	case s.Session != "":
		return a.bySession(s)
	case s.Who.Role == trust.Holder:
		return a.byID(s)
	}
	// Beside other credentials a JWT is ignored, because authenticating proxies add their own.
	if jwt := s.jwt(); jwt != "" && (s.Who.Role == "" || s.Forwarded) {
		return a.byJWT(jwt, s)
	}
	return a.unnamed(&s)
}

// unnamed returns who shows no token.
func (a *Authenticator) unnamed(s *CallCredentials) (*Caller, error) {
	switch {
	case s.Who.Role != "":
		return keyHolder, nil
	case a.cfg.Negotiator.AllowsPlaintext():
		return stranger, nil
	}
	return nil, errNobody
}

// tokens returns this master's tokens, and whether they are too old to rely on. It reads the age
// first: the master may catch up in between.
func (a *Authenticator) tokens() (known *fsm.Tokens, outdated bool) {
	outdated = a.cfg.Age() > maxAge
	known, _ = a.cfg.Tokens()
	return known, outdated
}

func (a *Authenticator) byID(s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	t := known.WithID(s.Who.Token)
	if t == nil {
		return nil, a.missing(known.RemovedWithID(s.Who.Token), nil, s.Who.Token)
	}
	return a.holder(t, s, outdated, func(x fsm.TokenSecret) bool { return x.ID == s.Who.Token })
}

func (a *Authenticator) bySum(line string, s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	sum := trust.HashBearer(line)
	if t := known.WithSum(sum); t != nil {
		return a.holder(t, s, outdated, func(x fsm.TokenSecret) bool { return x.Sum == sum })
	}
	token, err := trust.ParseToken(line)
	if err != nil {
		return nil, errDamaged
	}
	return nil, a.missing(known.RemovedWithSum(sum), token, token.ID())
}

// missing rejects a token that is not in the table. That is certain only for one that was revoked,
// or that belongs to another cluster.
func (a *Authenticator) missing(was *fsm.RemovedToken, t *trust.Token, id trust.Pin) error {
	err := a.unknown(was, t, id)
	if g := a.cfg.Negotiator; was != nil || t != nil && g != nil && !g.Trusts(t.Cluster()) {
		return err
	}
	return byTable{err}
}

// holder returns the holder of a token, if it is taken from there. The table removes tokens and
// secrets that have expired: its clock counts, and not this master's. A secret ends with the cluster
// key that it is for, whoever sends it.
func (a *Authenticator) holder(t *fsm.Token, s CallCredentials, outdated bool, shown func(fsm.TokenSecret) bool) (*Caller, error) {
	if i := slices.IndexFunc(t.Secrets, shown); a.cfg.Negotiator != nil && (i < 0 || !a.cfg.Negotiator.Trusts(t.Secrets[i].ClusterKey)) {
		return nil, keyRemoved(t)
	}
	return admit(&Caller{Token: t, shown: s, outdated: outdated})
}

// admit returns a caller that has proved its token, if the token is accepted from its address.
func admit(c *Caller) (*Caller, error) {
	if t := c.Token; len(t.From) > 0 && !within(c.shown.Addr, t.From) {
		return nil, byTable{elsewhere(t.Name, c.shown.Addr)}
	}
	return c, nil
}
