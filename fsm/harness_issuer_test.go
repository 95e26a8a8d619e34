package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

const providerURL = "https://login.example"

// issuerCmd returns a command that creates or replaces an issuer in m. A rule has the form
// "ops/work:mail+submit": a group or an email address, followed by its roles.
func issuerCmd(m *Machine, name string, rules ...string) *fsmpb.Command {
	issuer := &fsmpb.Issuer{Name: name, Revision: m.Tokens().Issuer(name).GetRevision(), Url: providerURL, LoginFor: 12 * Hour}
	for _, rule := range rules {
		group, roles, _ := strings.Cut(rule, "/")
		issuer.Rules = append(issuer.Rules, &fsmpb.IssuerRule{Claim: toClaim(group), Rights: strings.Split(roles, "+")})
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: issuer}}
}

func toClaim(groupOrAddress string) string {
	if strings.Contains(groupOrAddress, "@") {
		return "email=" + groupOrAddress
	}
	return "groups=" + groupOrAddress
}

func removeIssuerCmd(name string) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_RemoveIssuer{RemoveIssuer: &fsmpb.RemoveIssuer{Name: name}}}
}

// loginCmd returns a command that signs in a person whose name equals the subject.
func loginCmd(issuer, subject, line string, groups ...string) *fsmpb.Command {
	login := &fsmpb.Login{Issuer: issuer, Url: providerURL, Subject: subject, Name: subject, Secret: newTestSecret(line, 1)}
	for _, group := range groups {
		login.Claims = append(login.Claims, toClaim(group))
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Login{Login: login}}
}

func logoutCmd(line string) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Logout{Logout: &fsmpb.Logout{SecretId: newTestSecret(line, 0).Id}}}
}

// issuer parses arguments such as "corp ops/operate dev/work:mail+submit". The revision defaults to
// the issuer's current revision.
func (o storyArgs) issuer() *fsmpb.Command {
	c := issuerCmd(o.m, o.positional[0], o.positional[1:]...)
	issuer := c.GetSetIssuer()
	issuer.Url = cmp.Or(o.values["url"], providerURL)
	issuer.KeysFetched = o.now
	issuer.AllowUnverifiedEmail = o.values["email"] == "unverified"
	if _, ok := o.values["revision"]; ok {
		issuer.Revision = o.num("revision")
	}
	return c
}

// login parses arguments such as "corp ada line=a groups=ops,dev".
func (o storyArgs) login() *fsmpb.Command {
	c := loginCmd(o.positional[0], o.positional[1], o.values["line"], o.names("groups")...)
	c.GetLogin().Url, c.GetLogin().Name = cmp.Or(o.values["url"], providerURL), cmp.Or(o.values["name"], o.positional[1])
	c.GetLogin().Addresses, c.GetLogin().UnverifiedEmail = o.names("addresses"), o.values["email"] == "unverified"
	return c
}

// signOn returns a random command about issuers, people or workloads.
func (c *commandGenerator) signOn() *fsmpb.Command {
	issuer := c.pick("corp", "corp", "corp", "partner")
	subject := c.pick("ada", "bob", "t1")
	line := c.pick("a", "b", "c", "d", "e", "f")
	groups := slices.DeleteFunc([]string{"ops", "dev", "qa"}, func(string) bool { return c.oneIn(3) })
	switch n := c.between(0, 11); {
	case n == 0:
		return removeIssuerCmd(issuer)
	case n == 1:
		return logoutCmd(line)
	case n == 2:
		return tokenCmd(&fsmpb.SetToken{Name: subject, Issuer: issuer, Subject: subject, Rights: c.tokenRights()})
	case n < 6 || len(c.m.Tokens().Issuers()) == 0:
		for i := range groups {
			groups[i] += "/" + strings.Join(c.tokenRights(), "+")
		}
		return issuerCmd(c.m, issuer, groups...)
	}
	return loginCmd(issuer, subject, line, groups...)
}

// checkPeople checks that the issuer of every bound token exists, and that every person has exactly
// the roles that the issuer's rules grant (S48).
func checkPeople(tb reporter, m *Machine) {
	tb.Helper()
	for t := range m.Tokens().All() {
		issuer := m.Tokens().Issuer(t.Issuer)
		if t.Issuer != "" && issuer == nil {
			tb.Fatalf("token %s outlives its issuer", t.Name)
		}
		if t.Person == nil {
			continue
		}
		var granted []string
		for _, rule := range issuer.GetRules() {
			if slices.Contains(t.Person.Claims, rule.Claim) {
				granted = append(granted, rule.Rights...)
			}
		}
		want, _ := rights.Parse(granted) // an error means no roles
		if !slices.Equal(t.Rights.Strings(), want.Strings()) || (len(want) == 0 && len(t.Secrets) > 0) {
			tb.Fatalf("%s has %d logins with the roles %v, and the rules grant %v", t.Name, len(t.Secrets), t.Rights, want)
		}
	}
}
