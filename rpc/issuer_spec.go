package rpc

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/net/publicsuffix"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/wildcard"
	"github.com/taskraft/taskraft/internal/security/people"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Limits on an issuer's settings.
const (
	maxIssuerRules      = 256
	maxIssuerRulesBytes = 128 << 10
	maxClaimBytes       = 512 // also limits a subject, an audience, a client id, a URL, and all scopes together
	maxProviderCABytes  = 64 << 10
	maxLoginLifetime    = 30 * 24 * time.Hour
)

const callbackPath = "/ui/login/callback"

// newIssuer returns an issuer with the default settings.
func newIssuer(name string) *fsmpb.Issuer {
	return &fsmpb.Issuer{Name: name, LoginFor: int64(12 * time.Hour), Scopes: []string{"email", "profile"}}
}

// applyIssuerSettings copies the fields that a request sets, and validates the result.
func (s *Server) applyIssuerSettings(i *fsmpb.Issuer, req *taskraftv1.SetIssuerRequest) error {
	var v violations
	v.checkQueueName("name", req.GetName())
	i.Url = v.checkHTTPSURL("url", cmp.Or(i.Url, req.GetUrl()))
	if req.GetUrl() != "" && req.GetUrl() != i.Url {
		v.add("url", "cannot change from %s, because subjects belong to it: add another issuer, or remove this one first", i.Url)
	}
	if req.Audience != nil {
		i.Audience = v.checkPrintable("audience", req.GetAudience(), maxClaimBytes)
	}
	if req.ClientId != nil {
		i.ClientId = v.checkPrintable("client_id", req.GetClientId(), maxClaimBytes)
	}
	switch {
	case i.Audience == "" && i.ClientId == "":
		v.add("client_id", "want a client id for people, an audience for workloads, or both")
	case i.Audience == i.ClientId:
		v.add("audience", "must differ from the client id, or a person's ID token would pass for a workload's JWT")
	}
	if req.ProviderCa != nil {
		i.Ca = v.parseCertificates("provider_ca", req.GetProviderCa())
	}
	if req.Keys != nil {
		i.Keys, i.KeysFetched = nil, 0
	}
	if req.GetKeys() != "" {
		var err error
		if i.Keys, err = s.sso.ParseKeys([]byte(req.GetKeys())); err != nil {
			v.add("keys", "%v", err)
		}
	}
	v.applySignInSettings(i, req)
	return v.err()
}

func (v *violations) applySignInSettings(i *fsmpb.Issuer, req *taskraftv1.SetIssuerRequest) {
	if i.ClientId == "" {
		if req.GetRedirectUrl() != "" || len(req.GetScopes()) > 0 || req.GetLoginFor() != nil || req.GetAllowUnverifiedEmail() {
			v.add("client_id", "missing: a redirect URL, scopes, a login lifetime and unverified addresses apply only to people who sign in")
		}
		i.RedirectUrl, i.Rules = "", nil
		i.AllowUnverifiedEmail = false
		return
	}
	if req.AllowUnverifiedEmail != nil {
		i.AllowUnverifiedEmail = req.GetAllowUnverifiedEmail()
	}
	i.RedirectUrl = cmp.Or(req.GetRedirectUrl(), i.RedirectUrl)
	if strings.HasSuffix(i.RedirectUrl, callbackPath) {
		v.checkHTTPSURL("redirect_url", i.RedirectUrl)
	} else {
		v.add("redirect_url", "got %s, want the dashboard's address with its callback, as in https://tasks.example%s", quoted(i.RedirectUrl), callbackPath)
	}
	if len(req.GetScopes()) > 0 {
		all := strings.Fields(v.checkPrintable("scopes", strings.Join(req.GetScopes(), " "), maxClaimBytes))
		i.Scopes = slices.DeleteFunc(all, func(s string) bool { return s == "openid" })
	}
	if req.GetLoginFor() != nil {
		i.LoginFor = v.duration("login_for", req.GetLoginFor(), time.Second, maxLoginLifetime)
	}
}

// applyIssuerRule sets or removes one rule.
func applyIssuerRule(i *fsmpb.Issuer, req *taskraftv1.SetIssuerRuleRequest) error {
	var v violations
	claim := v.checkPrintable("claim", req.GetClaim(), maxClaimBytes)
	if name, value, _ := strings.Cut(claim, "="); name == "" || value == "" || strings.TrimSpace(name)+"="+strings.TrimSpace(value) != claim {
		v.add("claim", "got %s, want NAME=VALUE without spaces around either, such as groups=oncall", quoted(claim))
	}
	if i.ClientId == "" {
		v.add("name", "rules are for people, and this issuer has no client id: bind a workload with taskraft token create --issuer")
	}
	may := req.GetMay()
	_, value, _ := strings.Cut(claim, "=")
	pattern := wildcard.IsPattern(value)
	at, found := slices.BinarySearchFunc(i.Rules, claim, func(r *fsmpb.IssuerRule, claim string) int { return cmp.Compare(r.Claim, claim) })
	if found {
		// An existing rule keeps the meaning of its *, which is an ordinary character if the rule
		// was added below feature level 6.
		pattern = i.Rules[at].Pattern
		if req.GetAdd() {
			may = slices.Concat(i.Rules[at].Rights, may)
		}
		i.Rules = slices.Delete(i.Rules, at, at+1)
	}
	if len(may) > 0 {
		i.Rules = slices.Insert(i.Rules, at, &fsmpb.IssuerRule{Claim: claim, Rights: v.parseGrants(may), Pattern: pattern})
	}
	if len(may) > 0 && !found {
		v.checkClaimWildcards(claim)
	}
	if len(i.Rules) > maxIssuerRules || proto.Size(&fsmpb.Issuer{Rules: i.Rules}) > maxIssuerRulesBytes {
		v.add("claim", "an issuer has at most %d rules, of %d KiB in total", maxIssuerRules, maxIssuerRulesBytes>>10)
	}
	return v.err()
}

// addressPattern matches the email patterns that have wildcards only before the @ or for whole
// subdomains. A wildcard elsewhere would admit look-alike domains, which anybody can register.
var addressPattern = regexp.MustCompile(`^[^@]+@(\*\.)?([^@*]+)$`)

// matchesSingleDomainOwner reports whether all addresses that match a pattern are in the domain of one owner.
func matchesSingleDomainOwner(pattern string) bool {
	parts := addressPattern.FindStringSubmatch(people.LowerASCII(pattern))
	if parts == nil {
		return false
	}
	subdomains, domain := parts[1], parts[2]
	suffix, _ := publicsuffix.PublicSuffix(domain)
	return subdomains == "" || suffix != domain
}

// checkClaimWildcards validates the wildcards in claim, the NAME=VALUE condition of a new single
// sign-on rule. A * is allowed only in the value. In an email address, it must not be able to match
// the domains of other owners.
func (v *violations) checkClaimWildcards(claim string) {
	name, value, _ := strings.Cut(claim, "=")
	isAddress := name == "email" || strings.Contains(value, "@") || (slices.Contains(people.UsernameClaims, name) && strings.Contains(value, "."))
	switch {
	case wildcard.IsPattern(name):
		v.add("claim", "got %s, want a * only in the value", quoted(claim))
	case isAddress && wildcard.IsPattern(value) && !matchesSingleDomainOwner(value):
		v.add("claim", "got %s, which could match the domains of others: want a pattern such as *@example.com or *@*.example.com", quoted(claim))
	}
}

func (v *violations) checkPrintable(field, text string, limit int) string {
	if len(text) > limit || strings.ContainsFunc(text, unicode.IsControl) {
		v.add(field, "got %s, want at most %d bytes without control characters", quoted(text), limit)
	}
	return text
}

func (v *violations) checkHTTPSURL(field, text string) string {
	u, err := url.Parse(v.checkPrintable(field, text, maxClaimBytes))
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "?# ") {
		v.add(field, "got %s, want an https URL without a user, query or fragment", quoted(text))
	}
	return text
}

// parseCertificates returns only the certificates of a PEM file, so that a private key in the same
// file is not stored.
func (v *violations) parseCertificates(field, text string) string {
	var out bytes.Buffer
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil {
			out.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes}))
		}
	}
	if (text != "" && out.Len() == 0) || out.Len() > maxProviderCABytes {
		v.add(field, "want PEM certificates, of at most %d KiB", maxProviderCABytes>>10)
	}
	return out.String()
}

func toAPIIssuer(i *fsmpb.Issuer) *taskraftv1.Issuer {
	out := &taskraftv1.Issuer{Name: i.Name, Url: i.Url, Audience: i.Audience, KeysFetchTime: toTimestamp(i.KeysFetched), ProviderCa: i.Ca}
	if i.ClientId != "" {
		out.ClientId = i.ClientId
		out.RedirectUrl = i.RedirectUrl
		out.Scopes = i.Scopes
		out.LoginFor = durationpb.New(time.Duration(i.LoginFor))
		out.AllowUnverifiedEmail = i.AllowUnverifiedEmail
	}
	for _, r := range i.Rules {
		out.Rules = append(out.Rules, &taskraftv1.IssuerRule{Claim: r.Claim, May: r.Rights, Pattern: r.Pattern})
	}
	for _, text := range i.Keys {
		var key struct{ Kid string }
		_ = json.Unmarshal([]byte(text), &key) // ParseKeys produced the text, so it is valid JSON
		out.KeyIds = append(out.KeyIds, key.Kid)
	}
	return out
}
