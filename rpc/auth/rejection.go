package auth

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// Rejection is an authentication or authorization error. Its message says why the caller was
// rejected, and what to do about it.
type Rejection struct {
	Reason  string // a constant of package reason
	Message string
	Token   string // the token's name, if known
}

func (r *Rejection) Error() string { return r.Message }

// Is makes a Rejection match leader.ErrCallerRejected, so that a call which is cancelled during a
// commit still gets the result of its command.
func (r *Rejection) Is(target error) bool { return target == leader.ErrCallerRejected }

var (
	errNoCredentials = &Rejection{Reason: reason.NoClusterKey, Message: "authentication required: this cluster is locked, and the call has no token. Create one with taskraft token create, and send it in TASKRAFT_TOKEN or an Authorization: Bearer header"}
	errCorruptToken  = &Rejection{Reason: reason.TokenRefused, Message: "the token is truncated or corrupted: copy the whole line again"}

	errUnknownAuthorization = &Rejection{Reason: reason.NoClusterKey, Message: "authentication required: the Authorization header has no Taskraft token. Send \"Bearer\", a space and the whole token, without quotes"}

	errTwoIdentities = &Rejection{Reason: reason.TokenRefused, Message: "the call has two sets of credentials: send a token either as a bearer token or as a certificate, and never together with the cluster key"}
)

// KeyOnlyError returns the rejection for a call that requires the cluster key, so that no token can
// permit it.
func KeyOnlyError(t *fsm.Token) error {
	return &Rejection{Reason: reason.NoRight, Token: t.Name, Message: t.Name + " may not do this: it takes the cluster key itself"}
}

// rejectExposedToken returns the rejection for a token that was sent in plaintext, where others
// could read it. It logs the token's name if it is known.
func (a *Authenticator) rejectExposedToken(line string, from net.Addr) error {
	r := &Rejection{Reason: reason.TokenExposed, Message: "the token was sent in plaintext and is compromised: rotate it with taskraft token renew NAME --now, and send the new token over TLS only"}
	known, _ := a.cfg.Tokens()
	if t := known.WithSum(trust.HashBearer(line)); t != nil {
		r.Token = t.Name
		r.Message = "the token " + t.Name + " was sent in plaintext and is compromised; rotate it, and send the new token over TLS only: taskraft token renew " + t.Name + " --now"
		if t.Person != nil {
			r.Message = "the login of " + t.Name + " was sent in plaintext and is compromised; revoke it, and sign in again: taskraft token remove " + t.Name
		}
		if a.exposedTokenLog.allow() {
			a.cfg.Logger.Warn("token exposed in plain text: renew it", "token", t.Name, "caller", from)
		}
	}
	return r
}

// explainUnknownToken returns a rejection that explains what happened to a token or secret that is
// not in the state. removed is nil if the state has no record of its removal.
func (a *Authenticator) explainUnknownToken(removed *fsm.RemovedToken, t *trust.Token, id trust.Pin) error {
	switch {
	case removed == nil:
	case removed.Renewed:
		return tokenRejection(removed.Name, "was rotated, and its previous secret expired on "+formatDate(removed.At)+": use the new secret")
	case removed.Expired:
		return tokenRejection(removed.Name, "expired on "+formatDate(removed.At)+": create a new token with taskraft token create")
	case removed.By == "": // revoked on a cluster without authentication
		return tokenRejection(removed.Name, "was revoked on "+formatDate(removed.At)+": create a new token with taskraft token create")
	default:
		return tokenRejection(removed.Name, "was revoked by "+removed.By+" on "+formatDate(removed.At)+": create a new token with taskraft token create")
	}
	if g := a.cfg.Negotiator; t != nil && g != nil && t.Cluster() != g.Pin() {
		return &Rejection{Reason: reason.TokenRefused, Message: fmt.Sprintf(
			"the token is for cluster key %s, but these masters have %s: use a token issued by this cluster", t.Cluster().Short(), g.Pin().Short())}
	}
	if known, _ := a.cfg.Tokens(); slices.ContainsFunc(known.Issuers(), func(i *fsmpb.Issuer) bool { return i.ClientId != "" }) {
		return &Rejection{Reason: reason.TokenRefused, Message: "the login has ended, or this cluster has no token " + id.Short() + ": " + signInAdvice}
	}
	return &Rejection{Reason: reason.TokenRefused, Message: "this cluster has no token " + id.Short() + ": it was rotated or revoked, or its login has ended; sign in again, or create a new token with taskraft token create"}
}

const signInAdvice = "sign in again, on the dashboard or with taskraft login --sso URL"

func tokenRejection(name, detail string) error {
	return &Rejection{Reason: reason.TokenRefused, Token: name, Message: "token " + name + " " + detail}
}

func addressNotAllowedError(name string, addr net.Addr) error {
	from := "an unknown address"
	if ip := addrIP(addr); ip.IsValid() {
		from = ip.String()
	}
	return tokenRejection(name, "is not accepted from "+from+": taskraft token list")
}

func keyRemovedError(t *fsm.Token) error {
	advice := "taskraft token renew " + t.Name
	if t.Person != nil {
		advice = signInAdvice
	}
	return tokenRejection(t.Name, "belongs to a cluster key that is no longer in use: "+advice)
}

func formatDate(ns int64) string { return time.Unix(0, ns).UTC().Format("2 Jan 2006 at 15:04 UTC") }

// rolePhrases has the verb and the preposition that describe each role in a message, as in "may
// submit to build".
var rolePhrases = map[rights.Role]struct{ verb, to string }{
	rights.Watch: {"watch", ""}, rights.Read: {"read", ""}, rights.Operate: {"operate", ""},
	rights.Submit: {"submit", "to "}, rights.Command: {"submit commands", "to "}, rights.Work: {"work", "for "},
	rights.Signal: {"send signals", "to "},
}

const (
	// maxNamedQueues limits how many queues the message of a rejection lists by name.
	maxNamedQueues    = 5
	maxQueueNameBytes = 64
)

// isInvalidQueueRune reports whether a character cannot occur in a queue name.
func isInvalidQueueRune(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && !strings.ContainsRune("_.-", r)
}

// undisclosedQueue stands for a queue whose name the caller must not learn.
const undisclosedQueue = "?"

// missingRoleError returns a rejection that says where the token does have the role, and how to
// grant it the missing one.
func missingRoleError(t *fsm.Token, role rights.Role, queue string) error {
	r := &Rejection{Reason: reason.NoRight, Token: t.Name}
	allow := ": taskraft token allow " + t.Name + " --may " + string(role)
	if t.Person != nil {
		allow = ": taskraft issuer allow " + t.Issuer + " --claim NAME=VALUE --may " + string(role)
	}
	phrase, hasPhrase := rolePhrases[role]
	if !hasPhrase {
		r.Message = t.Name + " may not do this" + allow
		return r
	}
	object := queue
	switch queue {
	case AllQueues:
		object = "all queues"
	case AnyQueue:
		object = "any queue"
	case undisclosedQueue:
		object, allow = "the queue that this belongs to", allow+":QUEUE"
	default:
		allow += ":" + queue
		if len(queue) > maxQueueNameBytes || strings.ContainsFunc(queue, isInvalidQueueRune) {
			object, allow = "a queue with an invalid name", ""
		}
	}
	if has := queuesWithRole(t.Rights, role); len(has) > 0 {
		r.Message = t.Name + " may " + phrase.verb + " " + phrase.to + strings.Join(has, ", ") + ", not " + phrase.to + object + allow
	} else {
		r.Message = t.Name + " may not " + phrase.verb + " " + phrase.to + object + allow
	}
	return r
}

// WithAdvice prepends advice to the message of err, if err is a rejection for a missing role. The
// advice should say how a narrower request can do without that role. WithAdvice modifies err, and
// returns it.
func WithAdvice(err error, advice string) error {
	if r, ok := errors.AsType[*Rejection](err); ok && r.Reason == reason.NoRight {
		r.Message = advice + ", and " + r.Message
	}
	return err
}

// queuesWithRole returns the sorted names of the queues in which grants include a role. It replaces
// the names beyond maxNamedQueues with their number.
func queuesWithRole(grants rights.Rights, role rights.Role) []string {
	var out []string
	for i := range grants {
		if grants[i : i+1].Somewhere(role) {
			out = append(out, grants[i].Queues...)
		}
	}
	slices.Sort(out)
	out = slices.Compact(out)
	if n := len(out); n > maxNamedQueues {
		out = append(out[:maxNamedQueues], fmt.Sprintf("%d more", n-maxNamedQueues))
	}
	return out
}
