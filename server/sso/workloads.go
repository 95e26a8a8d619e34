package sso

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
)

const (
	// maxBearerBytes is the size limit of a JWT that a workload sends as its bearer token.
	maxBearerBytes = 8 << 10
	maxCachedJWTs  = 1 << 14 // a JWT usually has about 1 KiB
)

// Verify implements auth.JWTs.
func (s *Service) Verify(raw string, tokens *fsm.Tokens) (_ fsm.Binding, until time.Time, err error) {
	w := s.verified.get(raw)
	switch {
	case !w.isValid(tokens):
		if w, err = verifyWorkload(raw, tokens); err != nil {
			return fsm.Binding{}, until, err
		}
	case w.tokensHash == uint64(tokens.Hash()):
		return w.binding, w.expiry, nil
	}
	w.binding, w.tokensHash = w.subject, uint64(tokens.Hash())
	if t := tokens.ForSubject(w.subject.Issuer, w.subject.Subject); t != nil {
		w.binding = t.Binding
	}
	s.verified.put(raw, w, tokens)
	return w.binding, w.expiry, nil
}

// FetchKeys implements auth.JWTs.
func (s *Service) FetchKeys(ctx context.Context, raw string) {
	u, err := parseJWT(raw)
	if err != nil {
		return
	}
	tokens, _ := s.node.Tokens()
	var stuck []*fsmpb.Issuer
	for _, issuer := range tokens.Issuers() {
		if issuer.Url == u.Issuer && !s.updateKeys(ctx, issuer) && u.isPlausible(issuer, tokens) {
			stuck = append(stuck, issuer)
		}
	}
	if len(stuck) == 0 {
		return
	}
	// Verify again with the latest keys before raising the alarm. Several issuers can share the
	// URL, and the fetch for one of them may have found the key.
	tokens, _ = s.node.Tokens()
	if _, err := verifyWorkload(raw, tokens); auth.MayBeNewKey(err) {
		s.unknownKeys.record(stuck)
	}
}

// updateKeys asks the leader to fetch an issuer's keys. It returns false if the keys are fixed, or
// if the provider has failed.
func (s *Service) updateKeys(ctx context.Context, issuer *fsmpb.Issuer) bool {
	if issuer.KeysFetched == 0 {
		return false
	}
	// after an error the key is still missing, so Verify fails again
	outcome, _ := callLeader(ctx, s.node, leaderRequest{FetchKeys: issuer.Name})
	return outcome != fetchFailed
}

// verifiedJWT is the cached result of verifying a workload's JWT.
type verifiedJWT struct {
	subject fsm.Binding // the exact subject in the JWT
	expiry  time.Time
	issuers []*fsmpb.Issuer // all issuers at the time of verification

	// binding identifies the Taskraft token that the JWT authenticates as. Its subject is the JWT's
	// subject, or a pattern that matches it. Caching it avoids matching patterns on every call. The
	// cached value is valid while the hash of the cluster's tokens equals tokensHash.
	binding    fsm.Binding
	tokensHash uint64
}

func (w verifiedJWT) isValid(tokens *fsm.Tokens) bool {
	return time.Now().Before(w.expiry) && slices.Equal(w.issuers, tokens.Issuers())
}

// verifyWorkload verifies a workload's JWT against every issuer that has the JWT's URL. Kubernetes
// clusters often share a URL, and differ only in their keys.
func verifyWorkload(raw string, tokens *fsm.Tokens) (verifiedJWT, error) {
	if len(raw) > maxBearerBytes {
		return verifiedJWT{}, rejectionError("the JWT has %d bytes, and the limit is %d", len(raw), maxBearerBytes)
	}
	u, err := parseJWT(raw)
	if err != nil {
		return verifiedJWT{}, err
	}
	issuers := slices.DeleteFunc(slices.Clone(tokens.Issuers()), func(i *fsmpb.Issuer) bool { return i.Url != u.Issuer })
	if slices.ContainsFunc(issuers, func(i *fsmpb.Issuer) bool { return i.ClientId != "" && u.Audience.Contains(i.ClientId) }) {
		return verifiedJWT{}, rejectionError("the JWT is an ID token for signing in, and no bearer token: use taskraft login --sso URL")
	}
	err = rejectionError("no issuer accepts workloads of %.200q: see taskraft issuer list", u.Issuer)
	best := -1
	for _, issuer := range issuers {
		if issuer.Audience == "" {
			continue
		}
		_, failure := u.verify(issuer, issuer.Audience)
		if failure == nil {
			subject := fsm.Binding{Issuer: issuer.Name, Subject: u.Subject}
			return verifiedJWT{subject: subject, expiry: u.Expiry.Time().Add(clockLeeway), issuers: tokens.Issuers()}, nil
		}
		score := 0 // report the error of the issuer that the JWT was most likely meant for
		if u.Audience.Contains(issuer.Audience) {
			score += 2
		}
		if !errors.Is(failure, auth.ErrUnknownKey) {
			score++
		}
		if score > best {
			best, err = score, failure
		}
	}
	return verifiedJWT{}, err
}

// jwtCache caches verified JWTs. The key is the JWT itself, because computing its SHA-256 would
// cost more than all the rest of authenticating a call.
type jwtCache struct {
	mu          sync.RWMutex
	jwts        map[string]verifiedJWT
	evictAtSize int // the size at which put next evicts entries
}

func (c *jwtCache) get(raw string) verifiedJWT {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.jwts[raw]
}

func (c *jwtCache) put(raw string, w verifiedJWT, tokens *fsm.Tokens) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.jwts == nil {
		c.jwts = make(map[string]verifiedJWT)
	}
	if len(c.jwts) >= c.evictAtSize {
		maps.DeleteFunc(c.jwts, func(_ string, w verifiedJWT) bool { return !w.isValid(tokens) })
		maps.DeleteFunc(c.jwts, func(string, verifiedJWT) bool { return len(c.jwts) > maxCachedJWTs*3/4 })
		c.evictAtSize = min(2*len(c.jwts)+64, maxCachedJWTs)
	}
	c.jwts[raw] = w
}
