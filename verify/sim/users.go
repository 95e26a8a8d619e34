package sim

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Users sign in at two issuers, and run workers and clients with their tokens, while an operator
// changes the rules.

// userSeedInterval selects the seeds with users, which are one in this many. Users draw no random
// numbers in other seeds, or below their feature level.
const userSeedInterval = 5

const emailClaim = "email=ada@example.com"

var (
	issuerNames = []string{"corp", "corp", "corp", "partner"}
	// subjects lists the identities that sign in. Each also requests its subject as the name of its
	// token.
	subjects  = []string{"ada", "ada", "bob", "bob", "pod"}
	claims    = []string{"groups=ops", "groups=dev", emailClaim}
	ruleRoles = [][]string{{"work", "submit"}, {"work:a", "submit:a"}, {"work:b*", "submit:b", "signal:a"}, {"operate", "work:a,b"}, {"watch:a"}, {"admin"}}
)

func randomChoice[T any](env *simEnv, all []T) T { return all[env.rng.IntN(len(all))] }

// startUsers waits for the required feature level, and then adds users, each with a client and a
// worker.
func (env *simEnv) startUsers() {
	switch {
	case !env.cfg.users || env.faultsOver:
		return
	case !env.hasFeature(feature.Issuers):
		env.after(second, env.startUsers)
		return
	}
	env.changeIssuer()
	env.every(2*second, env.changeIssuer)
	env.every(second/3, env.signIn)
	env.every(3*second, env.signOut)
	env.every(3*second, env.changeSSOToken)
	for _, name := range []string{"ada", "bob"} {
		c := newClient(env, len(env.clients))
		c.token, env.clients = name, append(env.clients, c)
		env.after(second, c.run)

		w := newWorker(env, "of-"+name)
		w.token = name
		env.workers = append(env.workers, w)
		env.workersByName[w.name] = w
		env.after(second, w.start)
	}
}

// sendWithoutReply sends a command over the simulated network, so it may arrive late, twice or
// never.
func (env *simEnv) sendWithoutReply(c *fsmpb.Command) { env.send(func() { env.propose(c, nil) }) }

// issuerURL returns the URL of an issuer, or occasionally a different URL.
func (env *simEnv) issuerURL(name string) string {
	if issuer := env.table.Tokens().Issuer(name); issuer != nil && env.chance(0.95) {
		return issuer.Url
	}
	return fmt.Sprintf("https://login.example/%d", env.rng.IntN(3))
}

func (env *simEnv) changeIssuer() {
	name := randomChoice(env, issuerNames)
	if env.chance(0.1) {
		env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_RemoveIssuer{RemoveIssuer: &fsmpb.RemoveIssuer{Name: name}}})
		return
	}
	old := env.table.Tokens().Issuer(name)
	next := &fsmpb.Issuer{Name: name, Revision: old.GetRevision(), Url: env.issuerURL(name), LoginFor: randomChoice(env, []int64{3 * second, 12 * hour})}
	for _, i := range env.rng.Perm(len(claims)) { // shuffled, because snapshots refer to a rule by its position
		switch oldIndex := slices.IndexFunc(old.GetRules(), func(r *fsmpb.IssuerRule) bool { return r.Claim == claims[i] }); {
		case oldIndex >= 0 && env.chance(0.5):
			next.Rules = append(next.Rules, old.Rules[oldIndex])
		case env.chance(0.6):
			pattern := env.hasFeature(feature.Wildcards) && env.chance(0.2)
			next.Rules = append(next.Rules, &fsmpb.IssuerRule{Claim: claims[i], Rights: randomChoice(env, ruleRoles), Pattern: pattern})
		}
	}
	next.AllowUnverifiedEmail = env.hasFeature(feature.Addresses) && env.chance(0.3)
	env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: next}})
}

func (env *simEnv) signIn() {
	issuer := randomChoice(env, issuerNames)
	subject := randomChoice(env, subjects)
	sum := sha256.Sum256(fmt.Append(nil, "login", env.rng.IntN(300)))
	login := &fsmpb.Login{
		Issuer: issuer, Url: env.issuerURL(issuer), Subject: subject, Name: subject,
		Claims: slices.DeleteFunc(slices.Clone(claims), func(string) bool { return env.chance(0.3) }),
		Secret: &fsmpb.TokenSecret{Id: sum[:16], Sum: sum[:], ClusterKey: sum[16:]},
	}
	if env.hasFeature(feature.Addresses) {
		login.UnverifiedEmail = env.chance(0.3)
		for range env.rng.IntN(4) {
			login.Addresses = append(login.Addresses, fmt.Sprint(env.rng.IntN(8), "@example.com"))
		}
	}
	env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_Login{Login: login}})
}

// signOut logs a user out, or tries to do so with the secret of an ordinary token.
func (env *simEnv) signOut() {
	if t := env.table.Tokens().Named(randomChoice(env, slices.Concat(subjects, tokenNames))); t != nil && len(t.Secrets) > 0 {
		id := randomChoice(env, t.Secrets).ID
		env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_Logout{Logout: &fsmpb.Logout{SecretId: id[:]}}})
	}
}

// changeSSOToken binds a token to a workload, or changes or revokes the token of a user or
// workload.
func (env *simEnv) changeSSOToken() {
	set := &fsmpb.SetToken{Name: randomChoice(env, subjects), Issuer: randomChoice(env, issuerNames), Subject: "pod", Rights: randomChoice(env, ruleRoles)}
	if env.chance(0.2) {
		env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: set.Name, PauseSchedules: env.chance(0.5)}}})
		return
	}
	if old := env.table.Tokens().Named(set.Name); old != nil {
		set.Revision = old.Revision
		set.Subject = old.Subject
		set.Rate = env.rng.Uint32N(3)
		set.Pattern = old.Pattern
	}
	if env.hasFeature(feature.Wildcards) && env.chance(0.3) {
		set.Pattern = !set.Pattern
	}
	if env.chance(0.2) {
		set.Expires = env.stateTime() + env.rng.Int64N(20*second) + 1
	}
	env.sendWithoutReply(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}})
}
