package sso

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"log/slog"
	"net/url"
	"slices"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

// FlowTimeout is how long a user may take to sign in at the provider.
const FlowTimeout = 10 * time.Minute

const (
	flowEncryptionPurpose = "sign-in 1"
	finishTimeout         = 25 * time.Second
	logoutTimeout         = 5 * time.Second
)

// SignIn runs the authorization code flow with PKCE. It stores no flows, so any master can finish a
// flow that another has started. The zero value rejects all sign-ins.
type SignIn struct {
	node       Node
	negotiator *trust.Negotiator
	secretFile string
	log        *slog.Logger
}

// NewSignIn returns the SignIn of a master. Without a cluster key, negotiator is nil and sign-in is
// disabled. secretFile has the client secrets, and is "" if all clients are public.
func NewSignIn(node Node, negotiator *trust.Negotiator, secretFile string, log *slog.Logger) SignIn {
	return SignIn{node: node, negotiator: negotiator, secretFile: secretFile, log: log}
}

// flowState is the state of one sign-in. It travels through the provider as the OAuth state
// parameter, encrypted with the cluster key. The browser stores only a random value that all its
// flows share, so several tabs can sign in at the same time.
type flowState struct {
	Issuer, Browser, Verifier, Nonce, To string
	Until                                int64 // when the sign-in attempt expires, in Unix seconds
}

// Login is the result of signing in through an identity provider.
type Login struct {
	// To is the page to return to, which was passed to Begin. Finish sets it even with most errors.
	To     string
	Token  string    // the new secret
	Secret trust.Pin // the id of the secret
	Until  time.Time
	// Warning describes a failure of the provider that has not prevented the sign-in. It is usually
	// "".
	Warning string
}

// Issuers returns the issuers that users can sign in with.
func (s SignIn) Issuers() []*fsmpb.Issuer {
	if s.negotiator == nil {
		return nil
	}
	tokens, _ := s.node.Tokens()
	return slices.DeleteFunc(slices.Clone(tokens.Issuers()), func(i *fsmpb.Issuer) bool { return i.ClientId == "" })
}

var errNoIssuer = rejectionError("single sign-on with this provider is not set up")

// Begin starts a flow, and returns the provider's URL for the browser to open. browser is a random
// value that only this browser has. If prompt is set, the provider asks for credentials even if the
// user has a session there.
func (s SignIn) Begin(issuerName, browser, to string, prompt bool) (string, error) {
	issuer := lookupIssuer(s.node, issuerName)
	if s.negotiator == nil || issuer.GetClientId() == "" {
		return "", errNoIssuer
	}
	f := flowState{issuer.Name, browser, oauth2.GenerateVerifier(), rand.Text(), to, time.Now().Add(FlowTimeout).Unix()}
	plain, err := json.Marshal(f)
	if err != nil {
		return "", err
	}
	state, err := s.negotiator.Encrypt(flowEncryptionPurpose, plain)
	if err != nil {
		return "", err
	}
	options := []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(f.Verifier), oidc.Nonce(f.Nonce)}
	if prompt {
		options = append(options, oauth2.SetAuthURLParam("prompt", "login"))
	}
	return oauthClient(issuer).AuthCodeURL(state, options...), nil
}

// Finish completes a flow and logs the user in. callback is the query of the provider's redirect,
// and addr is the browser's address. Errors are *auth.Rejection, unless they are internal.
func (s SignIn) Finish(ctx context.Context, callback url.Values, browser, addr string) (Login, error) {
	if s.negotiator == nil {
		return Login{}, errNoIssuer
	}
	var f flowState
	plain, err := s.negotiator.Decrypt(flowEncryptionPurpose, callback.Get("state"))
	if err != nil || json.Unmarshal(plain, &f) != nil {
		return Login{}, rejectionError("this sign-in was not started here: sign in again")
	}
	login, issuer := Login{To: f.To}, lookupIssuer(s.node, f.Issuer)
	switch {
	case time.Now().Unix() > f.Until:
		return login, rejectionError("this sign-in is more than ten minutes old: sign in again")
	case subtle.ConstantTimeCompare([]byte(browser), []byte(f.Browser)) != 1:
		return login, rejectionError("this sign-in was started in another browser, or cookies are blocked: sign in again")
	case issuer.GetClientId() == "":
		return login, errNoIssuer
	case callback.Has("iss") && callback.Get("iss") != issuer.Url: // RFC 9207
		return login, rejectionError("the response is from another provider than %s", issuer.Name)
	case callback.Has("error"):
		return login, callbackError(callback.Get("error"), callback.Get("error_description"))
	}
	// Ignore the cancellation of ctx. The request may be authenticated by an earlier login of the
	// user. This sign-in can revoke that login, which cancels ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	user, warning, err := s.identify(ctx, issuer, f, callback.Get("code"))
	if err != nil {
		return login, err
	}
	if warning != "" {
		login.Warning = warning
		s.log.Warn("sign-in with incomplete claims", "issuer", issuer.Name, "subject", user.subject, "err", warning)
	}
	login.Token = trust.NewToken(s.negotiator.Pin())
	login.Until = time.Now().Add(time.Duration(issuer.LoginFor))
	token, err := trust.ParseToken(login.Token)
	if err != nil {
		return login, err
	}
	login.Secret = token.ID()
	return login, s.logIn(ctx, user, token, addr)
}

// logIn records a user's login, with a new secret, in the replicated state. It proposes the login
// even if the user matches none of the issuer's access rules, because the proposal then revokes the
// user's earlier logins.
func (s SignIn) logIn(ctx context.Context, user userClaims, token *trust.Token, addr string) error {
	id := token.ID()
	sum := token.Sum()
	key := token.Cluster()
	login := &fsmpb.Login{
		Issuer: user.issuer.Name, Url: user.issuer.Url, Subject: user.subject, Name: user.tokenName(), Claims: user.matchedRules(),
		Secret:    &fsmpb.TokenSecret{Id: id[:], Sum: sum[:], ClusterKey: key[:]},
		Addresses: user.addresses(), UnverifiedEmail: user.issuer.AllowUnverifiedEmail,
	}
	outcome, err := propose(ctx, s.node, &fsmpb.Command{Principal: "client:" + addr, Kind: &fsmpb.Command_Login{Login: login}})
	switch {
	case err != nil, outcome == fsm.Accepted, outcome == fsm.Duplicate:
		return err
	case outcome == fsm.NotPermitted:
		return &auth.Rejection{Reason: reason.NoRight, Message: user.tokenName() + " has no access: " + user.explainMismatch()}
	case outcome == fsm.TokensFull:
		return &auth.Rejection{Reason: reason.TokensFull, Message: "the cluster has no room for another person: an administrator must revoke some tokens"}
	case outcome == fsm.NoIssuer:
		return errNoIssuer
	}
	return rejectionError("the subject %q belongs to a workload's token, or its token was just revoked", user.subject)
}

// LogOut revokes the login with which a user has authenticated, on all masters. It does nothing for
// other callers.
func (s SignIn) LogOut(ctx context.Context, c *auth.Caller, addr string) error {
	secret, ok := c.Login()
	if !ok {
		return nil
	}
	// Ignore the cancellation of ctx, because the login must end even if the browser disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logoutTimeout)
	defer cancel()
	_, err := propose(ctx, s.node, &fsmpb.Command{
		Principal: "client:" + c.Token.Name + "/" + addr, Kind: &fsmpb.Command_Logout{Logout: &fsmpb.Logout{SecretId: secret.ID[:]}},
	})
	return err
}
