package accesscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm/wildcard"
	"github.com/taskraft/taskraft/internal/security/people"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TokenCommand returns `taskraft token`.
func TokenCommand(a *app.App) *cobra.Command {
	return a.Group("token", "Manage access tokens and their roles",
		tokenCreateCommand(a), tokenListCommand(a), tokenGetCommand(a), tokenAllowCommand(a), tokenRenewCommand(a), tokenRemoveCommand(a))
}

// tokenArgs returns the argument check for a subcommand that takes one token name. get and remove
// also accept a person's email address.
func tokenArgs(verb string, flags ...string) func(*cobra.Command, []string) []settings.Problem {
	check := app.NameArgs("NAME", "token", app.ShellCommand(append([]string{"token", verb, "builder"}, flags...)), "taskraft token list", 1)
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		if len(args) == 1 && verb != "create" && strings.Contains(args[0], "@") {
			name := people.NameByAddress(args[0])
			takesAddress := verb == "get" || verb == "remove"
			if !takesAddress && name != args[0] && settings.Match("", `[a-z0-9_.@-]+`)(args[0]) != nil {
				return []settings.Problem{{Where: "argument NAME", Problem: "not a valid token name", Got: phrase.Quoted(args[0]), Want: "the name in taskraft token list", Do: "did you mean " + name + "?"}}
			}
			return nil
		}
		return check(cmd, args)
	}
}

// completeNothing is the shell completion for the name of a new token. It offers no candidates.
func completeNothing(context.Context, *client.Client) ([]string, error) { return nil, nil }

func newTokenList(a *app.App, keyInUse string, all []*taskraftv1.Token) *show.List[*taskraftv1.Token] {
	now := time.Now()
	type T = *taskraftv1.Token
	hasAddresses := slices.ContainsFunc(all, func(t T) bool { return len(t.GetAddresses()) > 0 })
	return show.NewList(a.Printer(), "tokens", T.GetName, []show.Column[T]{
		{Head: "TOKEN", Cell: T.GetName},
		{Head: "MAY", Room: 30, Cell: func(t T) string { return strings.Join(t.GetMay(), " ") }},
		{Head: "EXPIRES", Cell: func(t T) string { return expiryText(now, t) }},
		{Head: "RATE", Drop: 3, Cell: func(t T) string {
			if t.GetRate() == 0 {
				return ""
			}
			return submitRateText(t.GetRate())
		}},
		{Head: "FROM", Drop: 2, Cell: func(t T) string { return strings.Join(t.GetFrom(), " ") }},
		{Head: "MADE BY", Drop: 1, Cell: T.GetCreatedBy},
		{Head: "KEY", Cell: func(t T) string { return oldKeyNote(keyInUse, t) }, Tint: func(T) int { return show.Yellow }},
		{Head: "MADE", Wide: true, Right: true, Cell: func(t T) string { return phrase.Since(now, t.GetCreateTime()) }},
		{Head: "ID", Wide: true, Cell: T.GetId},
		{Head: "ISSUER", Wide: true, Cell: T.GetIssuer},
		{Head: "SUBJECT", Wide: true, Cell: func(t T) string { return markLiteral(t.GetSubject(), t.GetSubjectIsPattern()) }},
		{Head: "ADDRESSES", Wide: !hasAddresses, Room: 24, Cell: func(t T) string { return strings.Join(t.GetAddresses(), " ") }},
	})
}

// markLiteral appends "(literal *)" to a subject or claim that contains a * but is not a pattern.
func markLiteral(text string, isPattern bool) string {
	if wildcard.IsPattern(text) && !isPattern {
		return text + " (literal *)"
	}
	return text
}

// tokenExpiry returns the expiry time of a token or, for a person, of the last login. If that time
// is nil, the caller shows fallback instead.
func tokenExpiry(t *taskraftv1.Token) (expireTime *timestamppb.Timestamp, fallback string) {
	if t.GetLoginTime() != nil {
		return t.GetLoginExpireTime(), "signed out"
	}
	return t.GetExpireTime(), "never"
}

// expiryText describes the remaining lifetime of a token, for the EXPIRES column.
func expiryText(now time.Time, t *taskraftv1.Token) string {
	expireTime, fallback := tokenExpiry(t)
	if expireTime == nil {
		return fallback
	}
	if d := expireTime.AsTime().Sub(now).Truncate(time.Second); d > 0 {
		return "in " + show.Duration(d)
	}
	return "expired"
}

// oldKeyNote returns a note for a token with a secret that depends on a cluster key other than
// groups, and will stop working when that key is rotated out. It returns "" for other tokens. A
// token lists one key for each of its secrets, with the newest last.
func oldKeyNote(inUse string, t *taskraftv1.Token) string {
	keys := t.GetClusterKeys()
	switch {
	case inUse == "" || !slices.ContainsFunc(keys, func(key string) bool { return key != inUse }):
		return ""
	case keys[len(keys)-1] == inUse:
		return "old key, renewed"
	}
	return "old key"
}

func tokenListCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List tokens and their roles",
		Long: `List the tokens, without their secrets. "old key" marks a token that depends on a cluster
key being rotated out. Run taskraft token renew to give it a new secret. The token is then
marked as renewed until its previous secret expires.`,
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				tokens, err := t.List(ctx)
				if err != nil {
					return err
				}
				key, err := t.ClusterKey(ctx)
				if err != nil {
					return err
				}
				return app.PrintList(a, newTokenList(a, key, tokens), tokens, "no tokens: see taskraft token create --help")
			})
		},
	})
}

func tokenGetCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "get NAME [flags]", Short: "Show a token and its roles",
		Long: "Show a token and its roles. For a person, NAME can also be an email address.",
		Rows: a.DataRows(), Args: tokenArgs("get"), Names: a.TokenNames,
		Run: func(ctx context.Context, args []string) error {
			return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
				token, err := findOneToken(ctx, t, args[0])
				if err != nil {
					return err
				}
				key, err := t.ClusterKey(ctx)
				if err != nil {
					return err
				}
				return printToken(a, token, key)
			})
		},
	})
}

// findOneToken returns the token with the given name, or else the token of the only person who has
// that name as an email address.
func findOneToken(ctx context.Context, t *app.TokenClient, name string) (*taskraftv1.Token, error) {
	all, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	found, err := findTokens(all, name, false)
	if err != nil {
		return nil, err
	}
	names := tokenNames(found.Tokens)
	if i := slices.Index(names, name); i >= 0 {
		return found.Tokens[i], nil
	}
	if len(names) > 1 {
		return nil, exit.With(exit.NotFound, "taskraft token get "+names[0], "several people have this address: %s", strings.Join(names, " "))
	}
	return found.Tokens[0], nil
}

// findTokens returns the token with the given name and, unless exact is set, the tokens of all
// people who have that name as an email address. It fails if it finds no token.
func findTokens(all []*taskraftv1.Token, name string, exact bool) (people.Found, error) {
	if exact {
		all = slices.DeleteFunc(slices.Clone(all), func(t *taskraftv1.Token) bool { return t.GetName() != name })
	}
	found := people.Find(all, name)
	switch {
	case len(found.Tokens) > 0:
		return found, nil
	case len(found.WithoutAddress) > 0:
		return found, exit.With(exit.NotFound, "taskraft token list -o wide", "there is no token %s; %s", show.Clean(name), people.DescribeUnchecked(found.WithoutAddress))
	}
	return found, exit.With(exit.NotFound, "taskraft token list", "there is no token %s", show.Clean(name))
}

func tokenNames(tokens []*taskraftv1.Token) (names []string) {
	for _, t := range tokens {
		names = append(names, t.GetName())
	}
	return names
}

func printToken(a *app.App, t *taskraftv1.Token, keyInUse string) error {
	return a.Printer().PrintObject(t, t.GetName(), func(w io.Writer) error {
		from := strings.Join(t.GetFrom(), " ")
		if from == "" {
			from = "anywhere"
		}
		expireTime, expires := tokenExpiry(t)
		if expireTime != nil {
			expires = phrase.Timestamp(expireTime)
		}
		subject := markLiteral(show.Clean(t.GetSubject()), t.GetSubjectIsPattern())
		pairs := []string{"token", t.GetName(), "issuer", t.GetIssuer(), "subject", subject, "last sign-in", phrase.Timestamp(t.GetLoginTime())}
		for _, address := range t.GetAddresses() {
			pairs = append(pairs, "address", show.Clean(address))
		}
		for _, claim := range t.GetClaims() {
			pairs = append(pairs, "claim", show.Clean(claim))
		}
		for _, grant := range t.GetMay() {
			pairs = append(pairs, "may", grant)
		}
		if t.GetRate() != 0 {
			pairs = append(pairs, "submits at most", submitRateText(t.GetRate()))
		}
		pairs = append(pairs, "expires", expires, "from", from,
			"made", fmt.Sprintf("%s by %s", phrase.Timestamp(t.GetCreateTime()), show.Clean(t.GetCreatedBy())), "id", t.GetId())
		if t.GetRenewedUntil() != nil {
			pairs = append(pairs, "former secret", "valid until "+phrase.Timestamp(t.GetRenewedUntil()))
		}
		if note := oldKeyNote(keyInUse, t); note != "" {
			pairs = append(pairs, "cluster key", note)
		}
		return show.Fields(w, pairs...)
	})
}
