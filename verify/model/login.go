package model

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	maxLogins     = 8
	keptAddresses = 4
	keepPerson    = 90 * 24 * hour
)

func (t *Token) person() bool { return t != nil && t.LoginAt != 0 }

func (t *Token) setSecrets(all []*fsmpb.TokenSecret) { t.set.Secrets, t.Lines = all, len(all) }

func (m *Machine) login(c *fsmpb.Login) Result {
	issuer, t := m.issuers[c.GetIssuer()], m.tokenOf(c.GetIssuer(), c.GetSubject(), false)
	claims, _ := matchRules(issuer, c.GetClaims())
	if c.GetUnverifiedEmail() && !issuer.GetAllowUnverifiedEmail() {
		claims = withoutEmail(claims)
	}
	secret := &fsmpb.TokenSecret{Id: c.GetSecret().GetId(), Expires: m.now + issuer.GetLoginFor()}
	switch {
	case issuer == nil || issuer.GetUrl() != c.GetUrl():
		return Result{Outcome: "NO_ISSUER"}
	case t.person() && hasLine(t.set, secret):
		return Result{Outcome: "DUPLICATE"}
	case t != nil && !t.person(), m.lineTaken(&fsmpb.SetToken{Secrets: []*fsmpb.TokenSecret{secret}}):
		return Result{Outcome: "TOKEN_EXISTS"}
	case len(claims) == 0:
		if t != nil && m.setClaims(t, nil) {
			t.Revision++
			m.endRightless(t.Number)
		}
		return Result{Outcome: "NOT_PERMITTED"}
	case t == nil && !m.roomForToken():
		return Result{Outcome: "TOKENS_FULL"}
	case t == nil:
		t = m.newPerson(c)
	}
	m.setClaims(t, claims)
	t.noteAddresses(c.GetAddresses())
	secrets := append(t.set.GetSecrets(), secret)
	t.setSecrets(secrets[max(0, len(secrets)-maxLogins):])
	t.Revision, t.LoginAt, t.keepUntil = t.Revision+1, m.now, m.now+keepPerson
	m.endRightless(t.Number)
	return Result{Outcome: "ACCEPTED"}
}

func (t *Token) noteAddresses(latest []string) {
	if len(t.Addresses) > keptAddresses {
		t.Addresses = t.Addresses[:keptAddresses]
	}
	for _, address := range latest {
		if slices.Index(t.Addresses, address) < 0 {
			t.Addresses = slices.Concat(t.Addresses, []string{address})
		}
	}
}

func (m *Machine) newPerson(c *fsmpb.Login) *Token {
	name := c.GetName()
	for n := 2; m.tokens[name] != nil; n++ {
		name = fmt.Sprintf("%s-%d", c.GetName(), n)
	}
	m.lastToken++
	m.tokens[name] = &Token{Number: m.lastToken, Issuer: c.GetIssuer(), Subject: c.GetSubject(), set: &fsmpb.SetToken{Name: name}}
	return m.tokens[name]
}

func (m *Machine) logout(c *fsmpb.Logout) Result {
	named := func(s *fsmpb.TokenSecret) bool { return string(s.GetId()) == string(c.GetSecretId()) }
	for _, t := range m.tokens {
		if t.person() && slices.ContainsFunc(t.set.GetSecrets(), named) {
			t.setSecrets(slices.DeleteFunc(t.set.GetSecrets(), named))
			t.Revision++
			return Result{Outcome: "ACCEPTED"}
		}
	}
	return Result{Outcome: "NO_TOKEN"}
}

// roomForToken reports whether one more token fits, if necessary in place of a person who is signed out.
func (m *Machine) roomForToken() bool {
	if len(m.tokens) < maxTokens {
		return true
	}
	var oldest *Token
	for _, name := range m.Tokens() {
		if t := m.tokens[name]; t.person() && t.Lines == 0 && !m.ownsSchedule(t) && (oldest == nil || t.LoginAt < oldest.LoginAt) {
			oldest = t
		}
	}
	if oldest != nil {
		m.forgetToken(oldest)
	}
	return oldest != nil
}

func (m *Machine) ownsSchedule(t *Token) bool {
	return slices.ContainsFunc(m.Schedules(), func(name string) bool { return m.schedules[name].Maker == t.Number })
}

// expirePerson leaves a person the secrets that have not expired, or removes a person who is no longer kept.
func (m *Machine) expirePerson(t *Token, left []*fsmpb.TokenSecret) {
	if t.keepUntil <= m.now && m.ownsSchedule(t) {
		t.keepUntil = m.now + 24*hour
	}
	switch expires := t.set.GetExpires(); {
	case t.keepUntil <= m.now, expires != 0 && expires <= m.now:
		m.forgetToken(t)
	case len(left) < t.Lines:
		t.setSecrets(left)
		t.Revision++
	}
}
