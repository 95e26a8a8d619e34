package auth

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	logoutService = "logouts"
	// announceLogoutTimeout is how long a logout waits for the other masters to record it.
	announceLogoutTimeout = 2 * time.Second
	// logoutSyncInterval is how long a master relies on its list before it compares the list with
	// the other masters again. logoutSyncTimeout is how long a request waits for that comparison.
	logoutSyncInterval, logoutSyncTimeout = 5 * time.Second, 500 * time.Millisecond
	// maxLogoutsPerToken limits the list. A token that reaches the limit also loses all sessions
	// that expire before the listed ones, so that no dropped entry becomes valid again.
	maxLogoutsPerToken = 256
)

var errLoggedOut = &Rejection{Reason: reason.TokenRefused, Message: "the session was logged out: log in again"}

// LogoutStore keeps the list of logouts across restarts. *cluster.Node implements it.
type LogoutStore interface {
	Logouts() ([]byte, error)
	SetLogouts([]byte) error
}

// logoutList holds the browser sessions that were logged out and have not expired yet.
//
// Each master has its own copy, outside the replicated state, so that a logout needs no leader.
// Copies are merged by their union. A logout is announced to all masters, and a master that has
// missed the announcement learns of it from syncIfStale.
type logoutList struct {
	peers   Peers       // nil if there are no other masters to tell
	store   LogoutStore // nil if the list is not stored
	log     *slog.Logger
	changed *notify.Value[uint64] // counts the changes of the list

	syncMu   sync.Mutex // held during syncIfStale
	lastSync time.Time
	mergeMu  sync.Mutex // held during merge

	mu      sync.Mutex
	byToken map[trust.Pin][]session // each sorted by compareSessions
}

func newLogoutList(cfg Config) *logoutList {
	l := &logoutList{peers: cfg.Peers, store: cfg.Logouts, log: cfg.Logger, changed: notify.NewValue[uint64](0), byToken: make(map[trust.Pin][]session)}
	if l.store != nil {
		stored, err := l.store.Logouts()
		if err != nil {
			l.log.Warn("failed to read logouts", "err", err)
		}
		l.insert(stored)
	}
	if l.peers != nil {
		l.peers.HandleCalls(logoutService, l.serveExchange)
	}
	return l
}

// LogOut ends the session in a browser's cookie, together with the cookies, codes and tickets that
// continue it. It returns when the other masters have recorded that, or after a timeout. It ignores
// a cookie that no master has issued.
func (a *Authenticator) LogOut(ctx context.Context, cookie string) {
	if a.cfg.Negotiator == nil {
		return
	}
	s, err := decryptSession(a.cfg.Negotiator.Credentials, sessionPurpose, cookie)
	if err != nil || !a.logouts.merge(s.append(nil)) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceLogoutTimeout)
	defer cancel()
	a.logouts.exchange(ctx)
}

// contains reports whether a session was logged out.
func (l *logoutList) contains(s session) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, isListed := findLogout(l.byToken[s.token], s)
	return isListed
}

// findLogout returns the position of s in the list of its token, and whether the list covers s.
func findLogout(list []session, s session) (at int, isListed bool) {
	at, isListed = slices.BinarySearchFunc(list, s, compareSessions)
	return at, isListed || (at == 0 && len(list) == maxLogoutsPerToken)
}

func compareSessions(a, b session) int {
	return cmp.Or(a.expiry.Compare(b.expiry), slices.Compare(a.id[:], b.id[:]))
}

// insert adds the encoded sessions that have not expired, and reports whether any was new.
func (l *logoutList) insert(encoded []byte) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		s, rest, ok := parseSession(encoded)
		if !ok {
			return added
		}
		encoded = rest
		at, isListed := findLogout(l.byToken[s.token], s)
		if isListed || s.isExpired() {
			continue
		}
		list := slices.Insert(l.byToken[s.token], at, s)
		l.byToken[s.token] = list[max(len(list)-maxLogoutsPerToken, 0):]
		added = true
	}
}

// encode drops the expired sessions, and returns the others.
func (l *logoutList) encode() (encoded []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for token, list := range l.byToken {
		list = slices.DeleteFunc(list, session.isExpired)
		l.byToken[token] = list
		if len(list) == 0 {
			delete(l.byToken, token)
		}
		for _, s := range list {
			encoded = s.append(encoded)
		}
	}
	return encoded
}

// merge is like insert, and also stores the list and has the open calls revalidated.
func (l *logoutList) merge(encoded []byte) (added bool) {
	l.mergeMu.Lock()
	defer l.mergeMu.Unlock()
	if !l.insert(encoded) {
		return false
	}
	changes, _ := l.changed.Get()
	l.changed.Set(changes + 1)
	if l.store != nil {
		if err := l.store.SetLogouts(l.encode()); err != nil {
			l.log.Warn("failed to store logouts", "err", err)
		}
	}
	return true
}

// exchange sends the list to the other masters, and merges the entries that they have in addition.
// The first reply cancels the calls to the other masters, so it repeats until no reply has news.
func (l *logoutList) exchange(ctx context.Context) {
	for hasNews := l.peers != nil; hasNews; {
		hasNews = l.merge(l.peers.CallOthers(ctx, logoutService, l.encode()))
	}
}

// serveExchange serves another master's exchange. It replies only if that master lacks an entry.
func (l *logoutList) serveExchange(_ context.Context, request []byte) ([]byte, error) {
	l.merge(request)
	theirs := logoutList{byToken: make(map[trust.Pin][]session)}
	theirs.insert(request)
	if ours := l.encode(); theirs.insert(ours) {
		return ours, nil
	}
	return nil, nil
}

// syncIfStale fetches the logouts that this master has missed while it was down or unreachable,
// unless it has done so within logoutSyncInterval.
func (l *logoutList) syncIfStale() {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if time.Since(l.lastSync) < logoutSyncInterval {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), logoutSyncTimeout)
	defer cancel()
	l.exchange(ctx)
	l.lastSync = time.Now()
}
