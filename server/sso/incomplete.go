package sso

import (
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

// checkClaimsComplete rejects a sign-in if the provider has failed to send claims that the user's
// roles depend on. The rejection is needed because each sign-in recomputes the roles of all the
// user's logins and schedules, so missing claims would remove roles that the user should keep.
//
// If the sign-in still grants some roles and removes none, the result is only a warning. The
// exception is a failure of the UserInfo endpoint, which always rejects the sign-in if an access
// rule tests a missing claim.
func (s SignIn) checkClaimsComplete(user userClaims, userInfoErr error) (warning string, err error) {
	matched := user.matchedRules()
	tokens, _ := s.node.Tokens()
	old := tokens.BoundTo(fsm.Binding{Issuer: user.issuer.Name, Subject: user.subject})
	lost := noLongerMatchingClaims(old, matched)

	if withheld := user.distributedClaims(); len(withheld) > 0 {
		warning = fmt.Sprintf("the provider has sent only a reference for the claim %s, as Entra ID does for people in more than 200 groups (group overage): "+
			"have it send only the groups that are assigned to the application, or use rules for app roles", strings.Join(withheld, ", "))
		if len(matched) == 0 || slices.ContainsFunc(withheld, func(name string) bool { return slices.Contains(lost, name) }) {
			return "", providerError("%s", warning)
		}
	}
	if userInfoErr == nil {
		return warning, nil
	}
	failure := "the provider's UserInfo endpoint has failed: " + describeError(userInfoErr)
	if missing := user.missingClaims(); len(missing) > 0 {
		return "", providerError("%s; the rules need the claim %s from it", failure, strings.Join(missing, ", "))
	}
	// The user's other logins would lose roles. That may be due to the failure, because the
	// UserInfo response can list more values of a claim than the ID token does.
	if len(lost) > 0 && len(old.Secrets) > 0 {
		return "", providerError("%s; without it, your other logins would lose roles", failure)
	}
	return failure, nil
}

// noLongerMatchingClaims returns the names of the claims that gave the user roles at the previous
// sign-in, but are not in matched. old is the user's existing token, and may be nil.
func noLongerMatchingClaims(old *fsm.Token, matched []string) (names []string) {
	if old == nil || old.Person == nil {
		return nil
	}
	for _, claim := range old.Person.Claims {
		if name, _, _ := strings.Cut(claim, "="); !slices.Contains(matched, claim) {
			names = append(names, name)
		}
	}
	return names
}

// callbackError converts the error that a provider has sent through the browser (RFC 6749 section 4.1.2.1).
func callbackError(code, description string) error {
	if code == "server_error" || code == "temporarily_unavailable" {
		return providerError("the provider has failed: %s %.300s", code, description)
	}
	return rejectionError("the provider has denied the sign-in: %.60s %.300s", code, description)
}

func providerError(format string, args ...any) error {
	return &auth.Rejection{Reason: reason.ProviderFailed, Message: fmt.Sprintf(format, args...)}
}
