package app

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// resolveSettings resolves a command's settings, with the current context as the last source before
// the defaults, and sets a.Caller.
func (a *App) resolveSettings(rows settings.Table, in settings.Input) []settings.Problem {
	if in.Env[caVariable] == "" { // the SDKs share this variable, and treat empty as unset
		delete(in.Env, caVariable)
	}
	masters := rows.Find("masters")
	if masters == nil || masters.Path == "" { // the command calls no existing cluster
		problems := rows.Resolve(in)
		a.Caller = Caller{KeyFile: a.Config.KeyFile}
		return problems
	}
	name, current, contextErr := a.CurrentContext()
	if masters.Default != "" && len(current.Masters) > 0 {
		in.Context = settings.Context{Name: name, Values: map[string][]string{masters.Path: current.Masters}}
	}
	problems := rows.Resolve(in)
	if contextErr != nil && masters.Default != "" && masters.Origin().Kind == "default" {
		problems = append(problems, settings.Problem{Where: "taskraft context", Problem: contextErr.Error(), Do: "fix it, or use --masters", Transient: true})
	}
	return append(problems, a.chooseCredentials(rows, in, name, current)...)
}

// credentialSource is a configured cluster key or token. Its name identifies the source in error
// messages.
type credentialSource struct {
	name string
	Caller
}

// originPrecedence lists the kinds of origin of a setting, with the highest precedence first.
var originPrecedence = []string{"flag", "env", "file", "context"}

// chooseCredentials sets a.Caller to the cluster key or token whose origin has the highest
// precedence. Two with the same precedence are a problem. A context's token is a candidate only if
// all configured masters belong to that context.
func (a *App) chooseCredentials(rows settings.Table, in settings.Input, contextName string, current contexts.Context) []settings.Problem {
	var sources []credentialSource
	for _, flag := range []string{"cluster-key-file", "token-file"} {
		r := rows.Find(flag)
		if r == nil || r.Origin().Kind == "default" {
			continue
		}
		c := credentialSource{r.Origin().At, Caller{KeyFile: a.Config.KeyFile, Origin: r.Origin()}}
		if flag == "token-file" {
			c.KeyFile, c.tokenFile = "", a.Config.tokenFile
		}
		if c.Origin.Kind == "file" {
			c.name += ": " + r.Path
		}
		sources = append(sources, c)
	}
	if line, ok := in.Env[TokenVariable]; ok {
		if strings.TrimSpace(line) == "" {
			return []settings.Problem{{Where: TokenVariable, Problem: "set but empty", Want: "a token", Do: "unset it or give it a value"}}
		}
		sources = append(sources, credentialSource{TokenVariable, Caller{Token: line, Origin: settings.Origin{Kind: "env", At: TokenVariable}}})
	}
	isOutsideContext := func(addr string) bool { return !slices.Contains(current.Masters, addr) }
	if current.Token != "" && !slices.ContainsFunc(a.Config.Masters, isOutsideContext) {
		sources = append(sources, credentialSource{contextName, Caller{Token: current.Token, Origin: settings.Origin{Kind: "context", At: contextName}}})
	}
	a.Caller = Caller{}
	for _, kind := range originPrecedence {
		candidates := slices.DeleteFunc(slices.Clone(sources), func(c credentialSource) bool { return c.Origin.Kind != kind })
		if len(candidates) > 1 {
			return []settings.Problem{{Where: candidates[0].name + " and " + candidates[1].name, Problem: "both provide credentials", Want: "a cluster key or one token", Do: "remove one of them"}}
		}
		if len(candidates) == 1 {
			a.Caller = candidates[0].Caller
			a.Caller.caFile = a.Config.caFile
			return nil
		}
	}
	return nil
}
