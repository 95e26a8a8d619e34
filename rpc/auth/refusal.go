package auth

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// Rejection says why a caller is not let in, or may not do something, and what to do about it.
type Rejection struct {
	Reason  string // one of package reason
	Message string
	Token   string // its name, if there is one
}

func (r *Rejection) Error() string { return r.Message }

var (
	errNobody  = &Rejection{Reason: reason.NoClusterKey, Message: "authentication required: this cluster is locked, and the call has no token. Create one with taskraft token create, and send it in TASKRAFT_TOKEN or an Authorization: Bearer header"}
	errDamaged = &Rejection{Reason: reason.TokenRefused, Message: "the token is truncated or corrupted: copy the whole line again"}

	errTwoIdentities = &Rejection{Reason: reason.TokenRefused, Message: "the call has two sets of credentials: send a token either as a bearer token or as a certificate, and never together with the cluster key"}
)

// KeyOnlyError refuses what no token can allow.
func KeyOnlyError(t *fsm.Token) error {
	return &Rejection{Reason: reason.NoRight, Token: t.Name, Message: t.Name + " may not do this: it takes the cluster key itself"}
}

// exposed refuses a token that came in plain text, where others could read it. The log names it.
func (a *Authenticator) exposed(line string, from net.Addr) error {
	r := &Rejection{Reason: reason.TokenExposed, Message: "the token was sent in plaintext and is compromised: rotate it with taskraft token renew NAME --now, and send the new token over TLS only"}
	known, _ := a.cfg.Tokens()
	if t := known.WithSum(trust.HashBearer(line)); t != nil {
		r.Token = t.Name
		r.Message = "the token " + t.Name + " was sent in plaintext and is compromised; rotate it, and send the new token over TLS only: taskraft token renew " + t.Name + " --now"
		if t.Person != nil {
			r.Message = "the login of " + t.Name + " was sent in plaintext and is compromised; revoke it, and sign in again: taskraft token remove " + t.Name
		}
		if a.exposures.line() {
			a.cfg.Logger.Warn("token exposed in plain text: renew it", "token", t.Name, "caller", from)
		}
	}
	return r
}

// unknown says what became of a token that is not in the table, or of its secret; was is nil if
// that is not remembered.
func (a *Authenticator) unknown(was *fsm.RemovedToken, t *trust.Token, id trust.Pin) error {
	switch {
	case was == nil:
	case was.Renewed:
		return refused(was.Name, "was rotated, and its previous secret expired on "+date(was.At)+": use the new secret")
	case was.Expired:
		return refused(was.Name, "expired on "+date(was.At)+": create a new token with taskraft token create")
	case was.By == "": // on a cluster without authentication
		return refused(was.Name, "was revoked on "+date(was.At)+": create a new token with taskraft token create")
	default:
		return refused(was.Name, "was revoked by "+was.By+" on "+date(was.At)+": create a new token with taskraft token create")
	}
	if g := a.cfg.Negotiator; t != nil && g != nil && t.Cluster() != g.Pin() {
		return &Rejection{Reason: reason.TokenRefused, Message: fmt.Sprintf(
			"the token is for cluster key %s, but these masters have %s: use a token issued by this cluster", t.Cluster().Short(), g.Pin().Short())}
	}
	if known, _ := a.cfg.Tokens(); slices.ContainsFunc(known.Issuers(), func(i *fsmpb.Issuer) bool { return i.ClientId != "" }) {
		return &Rejection{Reason: reason.TokenRefused, Message: "the login has ended, or this cluster has no token " + id.Short() + ": " + signInAgain}
	}
	return &Rejection{Reason: reason.TokenRefused, Message: "this cluster has no token " + id.Short() + ": it was rotated or revoked, or its login has ended; sign in again, or create a new token with taskraft token create"}
}

const signInAgain = "sign in again, on the dashboard or with taskraft login --sso URL"

func refused(name, what string) error {
	return &Rejection{Reason: reason.TokenRefused, Token: name, Message: "token " + name + " " + what}
}

func elsewhere(name string, addr net.Addr) error {
	from := "an unknown address"
	if ip := ipOf(addr); ip.IsValid() {
		from = ip.String()
	}
	return refused(name, "is not accepted from "+from+": taskraft token list")
}

func keyRemoved(t *fsm.Token) error {
	advice := "taskraft token renew " + t.Name
	if t.Person != nil {
		advice = signInAgain
	}
	return refused(t.Name, "belongs to a cluster key that is no longer in use: "+advice)
}

func date(ns int64) string { return time.Unix(0, ns).UTC().Format("2 Jan 2006 at 15:04 UTC") }

// deeds are what a role allows, in words: "may submit to build".
var deeds = map[rights.Role]struct{ verb, to string }{
	rights.Watch: {"watch", ""}, rights.Read: {"read", ""}, rights.Operate: {"operate", ""},
	rights.Submit: {"submit", "to "}, rights.Command: {"submit commands", "to "}, rights.Work: {"work", "for "},
	rights.Signal: {"send signals", "to "},
}

const (
	maxNamed = 5  // queues that a refusal names
	maxQueue = 64 // bytes of a queue's name
)

// unusual reports whether no queue's name has a character.
func unusual(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && !strings.ContainsRune("_.-", r)
}

// undisclosed stands for a queue whose name the caller must not learn.
const undisclosed = "?"

// noRight says what a token may do instead, and how it gets the right.
func noRight(t *fsm.Token, role rights.Role, queue string) error {
	r := &Rejection{Reason: reason.NoRight, Token: t.Name}
	allow := ": taskraft token allow " + t.Name + " --may " + string(role)
	if t.Person != nil {
		allow = ": taskraft issuer allow " + t.Issuer + " --claim NAME=VALUE --may " + string(role)
	}
	deed, named := deeds[role]
	if !named {
		r.Message = t.Name + " may not do this" + allow
		return r
	}
	object := queue
	switch queue {
	case AllQueues:
		object = "all queues"
	case AnyQueue:
		object = "any queue"
	case undisclosed:
		object, allow = "the queue that this belongs to", allow+":QUEUE"
	default:
		if allow += ":" + queue; len(queue) > maxQueue || strings.ContainsFunc(queue, unusual) {
			object, allow = "a queue with an invalid name", ""
		}
	}
	if has := queuesOf(t.Rights, role); len(has) > 0 {
		r.Message = t.Name + " may " + deed.verb + " " + deed.to + strings.Join(has, ", ") + ", not " + deed.to + object + allow
	} else {
		r.Message = t.Name + " may not " + deed.verb + " " + deed.to + object + allow
	}
	return r
}

// WithAdvice adds to a refusal for a missing role how a narrower request avoids it. It returns err.
func WithAdvice(err error, advice string) error {
	if r, ok := errors.AsType[*Rejection](err); ok && r.Reason == reason.NoRight {
		r.Message = advice + ", and " + r.Message
	}
	return err
}

// queuesOf returns in which queues the rights include a role.
func queuesOf(all rights.Rights, role rights.Role) []string {
	var out []string
	for i := range all {
		if all[i : i+1].Somewhere(role) {
			out = append(out, all[i].Queues...)
		}
	}
	slices.Sort(out)
	out = slices.Compact(out)
	if n := len(out); n > maxNamed {
		out = append(out[:maxNamed], fmt.Sprintf("%d more", n-maxNamed))
	}
	return out
}
