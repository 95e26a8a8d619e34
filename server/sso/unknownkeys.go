package sso

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// unknownKeyAlarmDuration is how long the alarm lasts after a JWT with an unknown key. A rejected
// workload retries sooner than this, which keeps the alarm raised.
const unknownKeyAlarmDuration = 10 * time.Minute

// unknownKeyTracker records the issuers whose workloads this master rejects because it cannot get
// their signing key. Such a JWT cannot be verified and may be forged, so none of its contents are
// stored.
type unknownKeyTracker struct {
	mu     sync.Mutex
	latest map[string]keyRejection // by issuer name
}

// keyRejection records when a JWT of an issuer was last rejected for an unknown key.
type keyRejection struct {
	at   time.Time
	keys []string // the issuer's keys at the time of the rejection
}

func (k *unknownKeyTracker) record(issuers []*fsmpb.Issuer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.latest == nil {
		k.latest = make(map[string]keyRejection)
	}
	for _, issuer := range issuers {
		k.latest[issuer.Name] = keyRejection{time.Now(), issuer.Keys}
	}
}

// issuersWithUnknownKeys returns the names of the issuers that have had a recent rejection, and no new keys since.
func (s *Service) issuersWithUnknownKeys() []string {
	tokens, _ := s.node.Tokens()
	s.unknownKeys.mu.Lock()
	defer s.unknownKeys.mu.Unlock()
	maps.DeleteFunc(s.unknownKeys.latest, func(name string, r keyRejection) bool {
		return time.Since(r.at) >= unknownKeyAlarmDuration || !slices.Equal(r.keys, tokens.Issuer(name).GetKeys())
	})
	return slices.Sorted(maps.Keys(s.unknownKeys.latest))
}

// isPlausible reports whether a JWT would authenticate a workload of an issuer, if its signature
// were valid.
func (u *unverifiedJWT) isPlausible(issuer *fsmpb.Issuer, tokens *fsm.Tokens) bool {
	expected := jwt.Expected{AnyAudience: jwt.Audience{issuer.Audience}}
	if issuer.Audience == "" || u.Expiry == nil || u.ValidateWithLeeway(expected, clockLeeway) != nil {
		return false
	}
	t := tokens.ForSubject(issuer.Name, u.Subject)
	return t != nil && t.Person == nil
}
