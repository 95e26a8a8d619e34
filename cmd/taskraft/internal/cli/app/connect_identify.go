package app

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// settle gives a command's settings their values, and finds out as whom it calls the masters.
func (a *App) settle(rows settings.Table, in settings.Input) []settings.Problem {
	if in.Env[caVariable] == "" { // it is shared with the SDKs, for which empty means unset
		delete(in.Env, caVariable)
	}
	masters := rows.Find("masters")
	if masters == nil || masters.Path == "" { // it calls none that run already
		problems := rows.Resolve(in)
		a.Caller = Caller{KeyFile: a.Config.KeyFile}
		return problems
	}
	name, chosen, broken := a.CurrentContext()
	if masters.Default != "" && len(chosen.Masters) > 0 {
		in.Context = settings.Context{Name: name, Values: map[string][]string{masters.Path: chosen.Masters}}
	}
	problems := rows.Resolve(in)
	if broken != nil && masters.Default != "" && masters.Origin().Kind == "default" {
		problems = append(problems, settings.Problem{Where: "taskraft context", Problem: broken.Error(), Do: "fix it, or use --masters", Transient: true})
	}
	return append(problems, a.identify(rows, in, name, chosen)...)
}

// credential is one way to be let in, and where it was given.
type credential struct {
	name string
	Caller
}

// nearness is the order in which settings count.
var nearness = []string{"flag", "env", "file", "context"}

// identify chooses among the cluster key and the tokens that are given the one that counts. A
// context's token is for its own masters.
func (a *App) identify(rows settings.Table, in settings.Input, context string, chosen contexts.Context) []settings.Problem {
	var given []credential
	for _, flag := range []string{"cluster-key-file", "token-file"} {
		r := rows.Find(flag)
		if r == nil || r.Origin().Kind == "default" {
			continue
		}
		c := credential{r.Origin().At, Caller{KeyFile: a.Config.KeyFile, Origin: r.Origin()}}
		if flag == "token-file" {
			c.KeyFile, c.tokenFile = "", a.Config.tokenFile
		}
		if c.Origin.Kind == "file" {
			c.name += ": " + r.Path
		}
		given = append(given, c)
	}
	if line, ok := in.Env[TokenVariable]; ok {
		if strings.TrimSpace(line) == "" {
			return []settings.Problem{{Where: TokenVariable, Problem: "set but empty", Want: "a token", Do: "unset it or give it a value"}}
		}
		given = append(given, credential{TokenVariable, Caller{Token: line, Origin: settings.Origin{Kind: "env", At: TokenVariable}}})
	}
	outside := func(addr string) bool { return !slices.Contains(chosen.Masters, addr) }
	if chosen.Token != "" && !slices.ContainsFunc(a.Config.Masters, outside) {
		given = append(given, credential{context, Caller{Token: chosen.Token, Origin: settings.Origin{Kind: "context", At: context}}})
	}
	a.Caller = Caller{}
	for _, kind := range nearness {
		same := slices.DeleteFunc(slices.Clone(given), func(c credential) bool { return c.Origin.Kind != kind })
		if len(same) > 1 {
			return []settings.Problem{{Where: same[0].name + " and " + same[1].name, Problem: "both provide credentials", Want: "a cluster key or one token", Do: "remove one of them"}}
		}
		if len(same) == 1 {
			a.Caller = same[0].Caller
			a.Caller.caFile = a.Config.caFile
			return nil
		}
	}
	return nil
}
